"""A real Nomad agent with ACLs, in the test's network namespace."""

import os
import subprocess
import tempfile
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.interop.conftest import installed
from tests.support.harness import wait_for

NOMAD = "http://127.0.0.1:4646"

needs_nomad = pytest.mark.skipif(
    os.geteuid() != 0, reason="Nomad's agent runs only in a network namespace, which needs root"
)

_SERVER = """
bind_addr            = "127.0.0.1"
disable_update_check = true
advertise {
  http = "127.0.0.1"
  rpc  = "127.0.0.1"
  serf = "127.0.0.1"
}
server {
  enabled          = true
  bootstrap_expect = 1
}
acl { enabled = true }
consul {
  auto_advertise   = false
  server_auto_join = false
  client_auto_join = false
}
"""
#: the other fingerprinters and drivers would ask clouds for metadata, and the machine's Docker for its version.
NODE = """
client {
  enabled           = true
  network_interface = "lo"
  cpu_total_compute = 8000
  options = {
    "fingerprint.allowlist" = "arch,cgroup,cpu,host,host_volume_plugins,memory,network,nomad,signal,storage"
    "driver.allowlist"      = "raw_exec"
  }
}
plugin "raw_exec" {
  config { enabled = true }
}
"""
#: for an encamp beside it, which needs none of the machine's engines either.
NO_ENGINES = """
plugin "docker" {
  config { endpoint = "unix:///nonexistent" }
}
plugin "podman" {
  config { socket_path = "/nonexistent" }
}
"""
#: its tasks and their mounts end with it.
_CONTAINED = ("unshare", "--mount", "--pid", "--fork", "--mount-proc", "--kill-child")


@contextmanager
def nomad_agent(*more_config):
    """Runs a server at NOMAD; with NODE in `more_config`, it is also a node."""
    # not below tmp_path, where the paths of its sockets would be too long
    with tempfile.TemporaryDirectory(prefix="nomad") as folder:
        log, files = Path(folder, "log"), []
        for number, text in enumerate((_SERVER, *more_config)):
            file = Path(folder, f"{number}.hcl")
            file.write_text(text)
            files.append(f"-config={file}")
        command = [*_CONTAINED, installed("nomad"), "agent", f"-data-dir={folder}/data", *files]
        env = {"CHECKPOINT_DISABLE": "1", "PATH": os.environ["PATH"]}
        with log.open("wb") as out, subprocess.Popen(command, env=env, stdout=out, stderr=out) as nomad:

            def is_ready():
                said = log.read_text()
                assert nomad.poll() is None, said
                has_node = NODE not in more_config or "node registration complete" in said
                return has_node and "initialized keyring" in said

            try:
                wait_for("Nomad to start", is_ready, 120, log.read_text)
                yield
            finally:
                nomad.kill()
