"""Runs in the guest: executes the shell scripts that arrive on a virtio serial port, one JSON line each way."""

import json
import subprocess
import tempfile

with open("/dev/virtio-ports/scripts", "r+b", buffering=0) as port:

    def send(message):
        data = json.dumps(message).encode() + b"\n"
        while data:
            data = data[port.write(data) :]

    send("ready")
    for line in open(port.fileno(), "rb", closefd=False):  # noqa: SIM115
        # a file, not a pipe: a script may leave processes in the background
        with tempfile.TemporaryFile() as output:
            status = subprocess.call(
                ["bash", "-ec", json.loads(line)], stdin=subprocess.DEVNULL, stdout=output, stderr=output
            )
            output.seek(0)
            send([status, output.read().decode(errors="replace")])
