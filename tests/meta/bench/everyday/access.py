"""The workloads of `access`. A fourth machine is the laptop. It talks to one server, and the task is on another."""

import statistics
import subprocess
import sys
import time
import timeit
from contextlib import contextmanager, suppress
from functools import partial

import psutil

from tests.chaos.programs import wait_until
from tests.meta.bench.everyday.products import SHARE, fill_in
from tests.meta.bench.everyday.work import Row

_MEGABYTES = 1000
_PORTS = ("9001", "9002", "9003")
_PEER = "OpenSSH"
_SSH = (
    "-F",
    "none",
    "-i",
    "/root/key",
    "-o",
    "StrictHostKeyChecking=accept-new",
    "-o",
    "UserKnownHostsFile=/root/hosts",
)
_LATENCY = Row(
    "forward, added to a query", "ms", "the median round trip of 100 bytes, less that of a direct one"
)
#: only what its systemd has started counts for a machine's CPU and memory.
_AS_UNIT = ("systemd-run", "--quiet", "--collect", "--same-dir", "--setenv=HOME")
_SAMPLE_S = 0.25
_RUNS = 7


def _memory_mb(machines):
    """Of the programs that carry the data, by machine."""
    sizes = []
    for machine in machines:
        size = 0
        for process in machine.processes():
            with suppress(psutil.Error):
                if process.name().startswith(("python", "encamp", "ssh", "scp", "sftp")):
                    size += process.memory_info().rss
        sizes.append(size / 1e6)
    return sizes


def _transfer(name, machines, words, peer="encamp"):
    """Run a command on the laptop, which is the last machine, and yield its figures."""
    before_mb = _memory_mb(machines)
    growth_mb = 0.1
    before_cpu_s = sum(machine.cpu_s() for machine in machines)
    began_s = time.monotonic()
    with subprocess.Popen(
        [*machines[-1].inside(), *_AS_UNIT, "--wait", *words], stdout=subprocess.DEVNULL
    ) as command:
        while command.returncode is None:
            with suppress(subprocess.TimeoutExpired):
                command.wait(_SAMPLE_S)
            took_s = time.monotonic() - began_s
            growth_mb = max(
                growth_mb, *(now - was for now, was in zip(_memory_mb(machines), before_mb, strict=True))
            )
    assert command.returncode == 0, words
    cpu_s = sum(machine.cpu_s() for machine in machines) - before_cpu_s
    yield Row(name, "MB/s", f"{_MEGABYTES} MB, the whole command", "higher"), _MEGABYTES / took_s, peer
    yield Row(f"{name}, CPU", "s/GB", "all four machines"), cpu_s * 1000 / _MEGABYTES, peer
    yield Row(f"{name}, memory", "MB", "the largest growth on one machine"), growth_mb, peer


@contextmanager
def _in_background(laptop, *words):
    laptop.run(*_AS_UNIT, "--unit=tunnel", *words)
    try:
        yield
    finally:
        laptop.run("systemctl", "stop", "tunnel")


def _client(verb, host="127.0.0.1"):
    return sys.executable, "port_client.py", verb, host, str(_MEGABYTES)


def _start_sshd(laptop, node):
    laptop.shell("ssh-keygen -q -t ed25519 -N '' -f /root/key && cp /root/key.pub laptop.pub")
    node.shell("mkdir -p /run/sshd /root/.ssh && mv laptop.pub /root/.ssh/authorized_keys")
    node.shell("ssh-keygen -q -t ed25519 -N '' -f /root/host_key")
    # sshd takes an account that has no line there for a locked one
    node.configure("shadow", "root:*:::::::\n")
    (SHARE / "sshd_config").write_text("HostKey /root/host_key\nSubsystem sftp internal-sftp\n")
    node.run(*_AS_UNIT, "/usr/sbin/sshd", "-D", "-f", "sshd_config")


def _forward(product, laptop, node):
    machines = [*product.machines, laptop]
    direct_ms = float(laptop.run(*_client("query", node.private_address)))
    tunnels = [f"-L{port}:127.0.0.1:{port}" for port in _PORTS]
    commands = {
        "encamp": (product.program, "forward", "ports", *_PORTS),
        _PEER: ("ssh", *_SSH, "-N", *tunnels, node.private_address),
    }
    for peer, words in commands.items():
        with _in_background(laptop, *words):
            assert wait_until(lambda: f":{_PORTS[-1]} " in laptop.run("ss", "-ltn"), 30), words
            round_trip_ms = float(laptop.run(*_client("query")))
            yield _LATENCY, round_trip_ms - direct_ms, peer
            for verb in ("download", "upload"):
                yield from _transfer(f"forward, {verb}", machines, _client(verb), peer)


def _copy(product, laptop, node):
    machines = [*product.machines, laptop]
    laptop.shell(f"head -c {_MEGABYTES}000000 /dev/urandom >/large")
    commands = {
        "encamp": ((product.program, "cp"), "ports:/large"),
        _PEER: (("scp", *_SSH), f"{node.private_address}:/large"),
    }
    for peer, (words, remote) in commands.items():
        laptop.sync()
        yield from _transfer("cp, upload", machines, (*words, "/large", remote), peer)
        node.sync()
        yield from _transfer("cp, download", machines, (*words, remote, "/copy"), peer)
        laptop.shell("cmp /large /copy && rm /copy")
    node.shell("rm /large")


def _once(product, laptop, node):
    for job, network in (("ports", "host"), ("lone", "bridge")):
        row = Row(
            f"once true, {network} network", "s", f"the median of {_RUNS}; Docker runs on the node itself"
        )
        commands = {
            "encamp": partial(laptop.run, product.program, "once", job, "true"),
            "docker run": partial(node.run, "docker", "run", "--rm", f"--network={network}", "web:1", "true"),
        }
        for peer, command in commands.items():
            yield row, statistics.median(timeit.repeat(command, number=1, repeat=_RUNS)), peer


def reach(product):
    node = product.follower()
    fill_in("ports.nomad.hcl", machine=node.name, megabytes=_MEGABYTES)
    product.command("job run ports.nomad.hcl")
    fill_in("lone.yaml", machine=node.name)
    product.command("job run lone.yaml")
    with product.developer() as laptop:
        yield from _once(product, laptop, node)
        product.command("job stop -purge -yes lone")
        _start_sshd(laptop, node)
        yield from _forward(product, laptop, node)
        yield from _copy(product, laptop, node)
    product.command("job stop -purge -yes ports")


ACCESS = {work.__name__: work for work in (reach,)}
