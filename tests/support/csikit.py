"""The strict CSI plugin of `csi_plugin/`: its build, its storage, and the files and commands that use it."""

import fcntl
import hashlib
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest

from contrib.cluster.local import end_relatives
from tests.support.harness import wait_for

SOURCE = Path(__file__).with_name("csi_plugin")
PASSWORD = "correct-horse-battery"


def strict_plugin() -> Path:
    """The program, which is built once for each version of its sources."""
    digest = hashlib.sha256(b"".join(each.read_bytes() for each in sorted(SOURCE.iterdir()))).hexdigest()[:16]
    cache = Path(
        os.environ.get("ENCAMP_TEST_CACHE") or Path(tempfile.gettempdir(), f"encamp-test-{os.geteuid()}")
    )
    program = cache / "csi" / f"plugin-{digest}"
    program.parent.mkdir(parents=True, exist_ok=True)
    with (program.parent / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not program.exists():
            if shutil.which("go") is None:
                pytest.skip("the strict CSI plugin needs a Go toolchain")
            words = ["go", "build", "-buildvcs=false", "-o", f"{program}.new", "."]
            subprocess.run(words, cwd=SOURCE, env=os.environ | {"CGO_ENABLED": "0"}, check=True)
            Path(f"{program}.new").rename(program)
    return program


class Storage:
    """The directory that all processes of the plugin share."""

    def __init__(self, directory: Path) -> None:
        self.program = strict_plugin()
        self.root = directory
        for name in ("faults", "off", "volumes"):
            (directory / name).mkdir(parents=True)

    def lines(self, name: str) -> list[str]:
        """Those of a file, if it exists."""
        return (self.root / name).read_text().splitlines() if (self.root / name).exists() else []

    def calls(self, method: str = "") -> list[str]:
        """`METHOD NODE` for each call about a volume."""
        return [each for each in self.lines("calls") if each.startswith(method)]

    def left(self, *steps: str) -> list[str]:
        """The steps that have not been undone, such as `attached/vol-data/node1`."""
        found = (
            path
            for step in steps or ("attached", "staged", "published")
            for path in (self.root / step).rglob("*")
        )
        return sorted(str(path.relative_to(self.root)) for path in found if path.is_file())

    def fault(self, method: str, what: str = "") -> None:
        """Let a method fail in this way, or work again."""
        fresh = self.root / "fault"
        fresh.write_text(what)
        fresh.rename(self.root / "faults" / method)

    def plugin_job(self, kind: str = "monolith", *, job: str = "", block: str = "", **env: str) -> str:
        """A job that runs the plugin with raw_exec; a system job, unless `job` says more."""
        env = {"STORE": str(self.root), "SECRET": PASSWORD, **env}
        settings = "\n".join(f'{name} = "{value}"' for name, value in env.items())
        return f"""
job "{kind}" {{
  {job or 'type = "system"'}
  group "g" {{
    update {{ min_healthy_time = "10ms" }}
    restart {{
      attempts = 9
      delay = "100ms"
    }}
    task "plugin" {{
      driver = "raw_exec"
      config {{
        command = "{self.program}"
        args = ["--nodeid=${{node.unique.name}}"]
      }}
      env {{
        {settings}
      }}
      csi_plugin {{
        id = "strict"
        type = "{kind}"
        {block}
      }}
    }}
  }}
}}"""


def volume_file(id_: str = "data", mode: str = "single-node-writer", more: str = "") -> str:
    """A volume of the strict plugin."""
    return f"""
id = "{id_}"
type = "csi"
plugin_id = "strict"
capability {{
  access_mode = "{mode}"
  attachment_mode = "file-system"
}}
secrets {{ password = "{PASSWORD}" }}
{more}
"""


def user_job(name: str = "db", *, mode: str = "single-node-writer", volume: str = "", group: str = "") -> str:
    """A job that adds its node's name to the file `log` of the volume `data`, and prints that file."""
    return f"""
job "{name}" {{
  group "g" {{
    {group}
    update {{ min_healthy_time = "10ms" }}
    migrate {{ min_healthy_time = "10ms" }}
    volume "v" {{
      type = "csi"
      source = "data"
      access_mode = "{mode}"
      attachment_mode = "file-system"
      {volume}
    }}
    task "t" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sh"
        args = ["-c", "echo ${{node.unique.name}} >> data/log; cat data/log; exec sleep 600"]
      }}
      volume_mount {{
        volume = "v"
        destination = "/data"
      }}
    }}
  }}
}}"""


class Site:
    """What a user does, on one agent or on a cluster. `run(*words)` returns the finished process."""

    def __init__(self, storage, run, logs):
        self.storage, self.run, self.logs = storage, run, logs
        self.cluster = self.agent = None

    def do(self, *words, text="", code=0):
        """The output of a command. `text`: a file, which is its last argument."""
        if text:
            (file := self.storage.root.parent / "file.hcl").write_text(text)
            words = (*words, str(file))
        done = self.run(*words)
        assert done.returncode == code, f"{words}: {done.stdout}{done.stderr}\n{self.logs()}"
        assert PASSWORD not in done.stdout + done.stderr
        return done.stdout + done.stderr

    def read(self, *words):
        done = self.run(*words[:2], "-json", *words[2:])
        return json.loads(done.stdout) if done.returncode == 0 else {}

    def until(self, what, condition):
        def detail():
            return f"{self.run('volume', 'status', 'data').stdout}\n{self.storage.calls()}\n{self.logs()}"

        return wait_for(what, condition, 90, detail)

    def says(self, words, *command):
        self.until(words, lambda: words in self.run(*command).stdout)

    def plugin(self, kind="monolith", *, nodes=1, **facts):
        """Run the plugin, and wait until it is healthy."""
        self.do("job", "run", "-detach", text=self.storage.plugin_job(kind, **facts))
        key = "ControllersHealthy" if kind == "controller" else "NodesHealthy"
        self.until("the plugin", lambda: self.read("plugin", "status", "strict").get(key) == nodes)

    def running(self, job="db", besides=None):
        """The job's allocation, once it runs and has printed the volume's log, which is its `Log`."""

        def find():
            found = self.read("job", "status", job).get("Allocations", ())
            others = (each for each in found if each["ID"] != (besides or {}).get("ID"))
            return [
                each for each in others if (each["ClientStatus"], each["DesiredStatus"]) == ("running", "run")
            ]

        alloc = self.until(f"{job} to run", find)[0]
        return alloc | {
            "Log": self.until("its log", lambda: self.run("alloc", "logs", alloc["ID"]).stdout.split())
        }

    def database(self, **facts):
        """Create the volume `data`, and run the job `db` on it."""
        self.do("volume", "create", text=volume_file())
        self.do("job", "run", "-detach", text=user_job(**facts))
        return self.running()

    def released(self):
        self.until("the release", lambda: self.read("volume", "status", "data").get("Attachments") == [])

    def switch_off(self, name):
        """A power cut: the node's agent, tasks and mounts are gone at once."""
        member = self.cluster.nodes[name]
        (self.storage.root / "off" / name).touch()
        member.kill()
        end_relatives(member.place)
