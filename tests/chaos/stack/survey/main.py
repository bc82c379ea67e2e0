"""Seals one input, and tells the witness of the round `batch` when it starts and ends."""

import json
import secrets
import sys
import time
from pathlib import Path
from urllib.request import urlopen

import seal

[name] = sys.argv[1:]
token = secrets.token_hex(8)


def tell(event):
    body = json.dumps({"input": name, "token": token}).encode()
    with urlopen(f"@URL@/{event}", body, timeout=30) as response:
        return json.load(response)


order = tell("start")
result = Path("results", f"{Path(name).name}.json")
# a run that does not succeed leaves half a file
result.write_text("{")
# sleep: this is the work, which the faults must meet in its middle
time.sleep(order["seconds"])

if order["failure"]:
    print(f"run {token} is about to fail", file=sys.stderr)
    tell("end")
if order["failure"] == "exception":
    raise ValueError("this input is unreadable")
if order["failure"] == "exit":
    sys.exit(7)
if order["failure"] == "message":
    sys.exit("this input has no header")

result.write_text(json.dumps({"token": token, "seal": seal.of(Path(name).read_bytes())}))
tell("end")
