"""A registry of container images in the public network. It runs only while a round uses it."""

import json
import subprocess
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.chaos import network
from tests.chaos.machine import Machine
from tests.chaos.programs import retry, run
from tests.chaos.sandbox import WORK

#: the beginning of the names of its images.
REGISTRY = f"{network.OUTSIDE}:5000"


def trust_registry(machine: Machine) -> None:
    machine.configure(f"docker/certs.d/{REGISTRY}/ca.crt", network.ACME_CERTIFICATE.read_text())


@contextmanager
def registry_for(*machines: Machine) -> Iterator[None]:
    """It is empty, needs no password, and the engines of these machines trust it. Raises: Failure."""
    for machine in machines:
        trust_registry(machine)
    with tempfile.TemporaryDirectory(dir=WORK) as directory:
        tls = {"certificate": str(network.ACME_CERTIFICATE), "key": str(network.ACME_KEY)}
        settings = {
            "version": "0.1",
            "storage": {"filesystem": {"rootdirectory": directory}},
            "http": {"addr": REGISTRY, "tls": tls},
        }
        file = Path(directory, "config.yml")
        file.write_text(json.dumps(settings))
        command = ["docker-registry", "serve", file]
        with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
            try:
                url = f"https://{REGISTRY}/v2/"
                retry(lambda: run("curl", "-q", "-fsS", "--cacert", network.ACME_CERTIFICATE, url), 60)
                yield
            finally:
                process.kill()
