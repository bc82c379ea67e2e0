"""A real S3 server: SeaweedFS from conda-forge."""

import json
import subprocess
from contextlib import contextmanager

from tests.support.harness import wait_for

CREDENTIALS = {"AWS_ACCESS_KEY_ID": "tester", "AWS_SECRET_ACCESS_KEY": "not-a-real-key"}
ASSIGNMENTS = [f"{name}={value}" for name, value in CREDENTIALS.items()]


def install(cache):
    """Returns the program. Needs micromamba, unless the cache has it."""
    program = cache / "s3/bin/weed"
    if not program.exists():
        channel = ["--override-channels", "--channel", "conda-forge"]
        subprocess.run(
            ["micromamba", "create", "-qy", "--prefix", cache / "s3", *channel, "seaweedfs=4"], check=True
        )
    return program


@contextmanager
def serving(program, directory, address, prefix=()):
    """Yields restic's location of a bucket. It uses fixed ports, so it belongs into a network namespace."""
    directory.mkdir()
    key = {"accessKey": CREDENTIALS["AWS_ACCESS_KEY_ID"], "secretKey": CREDENTIALS["AWS_SECRET_ACCESS_KEY"]}
    identity = {"name": "tester", "credentials": [key], "actions": ["Admin", "Read", "Write", "List"]}
    (directory / "s3.json").write_text(json.dumps({"identities": [identity]}))
    options = (
        f"server -dir=. -ip={address} -s3 -s3.config=s3.json -volume.max=100 -master.volumeSizeLimitMB=1024"
    )
    url = f"http://{address}:8333"
    probe = [*prefix, "curl", "--silent", "--noproxy", "*", "--output", "/dev/null", url]
    with (
        (directory / "log").open("w") as log,
        subprocess.Popen(
            [*prefix, program, *options.split()], cwd=directory, stdout=log, stderr=log
        ) as server,
    ):
        try:
            wait_for("the S3 server", lambda: subprocess.call(probe) == 0, 90, (directory / "log").read_text)
            yield f"s3:{url}/backups"
        finally:
            server.kill()
