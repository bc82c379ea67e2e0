"""Machines that share nothing but a network, for `cluster init` and `join`."""

import subprocess
import sys
from contextlib import contextmanager, suppress

import psutil
import pytest

from contrib.cluster import local
from tests.support.harness import environment
from tests.support.machines import network

ENCAMP = (sys.executable, "-m", "daemon.cli.main")


class Machine:
    def __init__(self, net, folder, number):
        self.net, self.name, self.ip = net, f"m{number}", f"10.46.0.{number}"
        self.home = folder / self.name
        self.home.mkdir()
        self.dir = self.home / "e"
        self.env = environment() | {"XDG_CONFIG_HOME": str(self.home), "MACHINES": str(folder)}

    def shell(self, *words, code=0, stdin=None):
        done = local.execute(
            [*self.net.at(self.ip), *words], env=self.env, cwd=self.home, input=stdin, timeout=150
        )
        assert code in (None, done.returncode), done.stdout + done.stderr
        return done.stderr + done.stdout if code != 0 else done.stdout

    def run(self, *words, **more):
        return self.shell(*ENCAMP, *words, **more)

    def as_root(self, *words, **more):
        """The machines share /run, so the socket must be named."""
        return self.run("-address", f"ipc://{self.dir}/data/agent.sock", *words, **more)

    def set_up(self, *words, **more):
        return self.run("cluster", *words, "-dir", str(self.dir), "-name", self.name, "-raw-exec", **more)

    def token(self, *words):
        return self.as_root("cluster", "token", *words).split()[-1]

    def add_settings(self, text):
        (self.dir / "config").mkdir(parents=True)
        (self.dir / "config/more.hcl").write_text(text)

    def files(self):
        return {each: each.read_bytes() for each in (self.dir / "config").iterdir()}

    def agent(self):
        return psutil.Process(int((self.dir / "data/agent.lock").read_text()))

    def restart_agent(self, meanwhile):
        agent = self.agent()
        words = agent.cmdline()
        agent.terminate()
        agent.wait(60)
        meanwhile()
        self.shell("sh", "-c", 'setsid "$@" >>again.log 2>&1 &', "sh", *words)

    def status(self):
        return self.as_root("cluster", "status", code=None)


@pytest.fixture
def machines(tmp_path_factory):
    with members(tmp_path_factory.mktemp("m"), 4) as found:
        yield found


@contextmanager
def members(folder, count):
    with network(*(f"10.46.0.{number}" for number in range(1, count + 1))) as net:
        try:
            yield [Machine(net, folder, number) for number in range(1, count + 1)]
        finally:
            # tasks inherit no environment, and outlive their agents
            allocs = [each.name for each in folder.glob("*/e/data/alloc/*")]
            # repeated, because a process may start a replacement for one that is killed before it
            for process in (each for _ in range(3) for each in psutil.process_iter()):
                with suppress(psutil.Error):
                    given = process.environ()
                    is_ours = given.get("MACHINES") == str(folder) or given.get("NOMAD_ALLOC_ID") in allocs
                    if is_ours or f"{folder}/" in " ".join([*process.cmdline(), process.cwd()]):
                        process.kill()
            for data_dir in folder.glob("*/e/data"):
                local.delete_namespaces(data_dir)
            for mount in reversed(psutil.disk_partitions(all=True)):
                if mount.mountpoint.startswith(f"{folder}/"):
                    subprocess.run(["umount", "--lazy", mount.mountpoint], check=False)
