"""Gives each product three new machines in turn. `--products` and `--work` select a part, for profiling."""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
from collections import defaultdict
from contextlib import contextmanager
from dataclasses import asdict
from functools import partial
from pathlib import Path

from tests import ROOT
from tests.chaos import installation, network
from tests.chaos.engine import MachineEngine
from tests.chaos.machine import Machine
from tests.chaos.programs import at_once, run
from tests.chaos.sandbox import WORK, sandboxed
from tests.meta.bench.everyday.access import ACCESS
from tests.meta.bench.everyday.database import database
from tests.meta.bench.everyday.log_lines import log_lines
from tests.meta.bench.everyday.private_network import PRIVATE_NETWORK
from tests.meta.bench.everyday.products import FILES, PEERS, PRODUCTS, SHARE, Encamp
from tests.meta.bench.everyday.rehearsal import rehearsal
from tests.meta.bench.everyday.shipping import SHIPPING
from tests.meta.bench.everyday.work import WORKLOADS
from tests.meta.bench.http_api import CACHE
from tests.meta.bench.report import Figure
from tests.support import engines
from tests.support.images import busybox_tar

_PACKAGES = (
    "systemd dbus docker.io runc busybox-static iproute2 iptables nftables mount e2fsprogs dnsmasq-base"
    " curl openssl pebble docker-registry openssh-client openssh-server"
    " wireguard-tools wireguard-go iperf3 wrk nginx caddy"
    " postgresql restic patroni python3-etcd etcd-server etcd-client"
)
_ALL = (
    WORKLOADS
    | SHIPPING
    | ACCESS
    | PRIVATE_NETWORK
    | {work.__name__: work for work in (database, log_lines, rehearsal)}
)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--repeats", type=int, default=1)
    parser.add_argument("--products", nargs="+", choices=list(PRODUCTS), default=list(PRODUCTS))
    parser.add_argument("--work", nargs="+", choices=list(_ALL), default=list(WORKLOADS))
    parser.add_argument(
        "--engine", choices=list(engines.ENGINES), default=os.environ.get("ENGINE") or "docker28"
    )
    parser.add_argument(
        "--encamp", default=os.environ.get("ENCAMP"), help="a revision to measure, in place of the checkout"
    )
    parser.add_argument("--out", type=_absolute, help="write the figures to this file")
    parser.add_argument("--journals", type=_absolute, help="write the machines' logs into this directory")
    options = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    subprocess.run([ROOT / "contrib/dev/prepare-machine", *_PACKAGES.split()], check=True)
    if not (PEERS / "bin/nomad").exists():
        create = (
            "micromamba",
            "create",
            "-qy",
            "--prefix",
            PEERS,
            "--override-channels",
            "-c",
            "conda-forge",
        )
        run(*create, "nomad=1", "docker-compose", timeout_s=1200)
    installed = installation.find(options.encamp or str(Encamp.program), CACHE / "chaos")
    installed.directories.append(PEERS)
    Encamp.program = installed.command
    engine = engines.named(options.engine)
    engines.install(engine, CACHE)
    new_machine = partial(
        Machine, directory=WORK, installation=installed, engine=MachineEngine(engine, CACHE)
    )
    return sandboxed(lambda cgroup: _measure_all(options, partial(new_machine, cgroup=cgroup)))


def _absolute(text):
    return Path(text).absolute()


def _measure_all(options, new_machine):
    network.create()
    shutil.copytree(FILES, SHARE)
    (SHARE / "image.tar").write_bytes(busybox_tar())
    run("tar", "-rf", SHARE / "image.tar", "-C", FILES, "serve.sh")
    samples = defaultdict(lambda: defaultdict(list))
    for name in options.products * options.repeats:
        with _machines(name, new_machine, options) as machines:
            product = PRODUCTS[name](machines, partial(_spare_machine, new_machine))
            product.set_up()
            for work in (work for work in _ALL if work in options.work and work in product.workloads):
                for row, value, *peer in _ALL[work](product):
                    measured = peer[0] if peer else name
                    print(f"    {measured}: {row.name}: {value:.2f} {row.unit}")
                    samples[row][measured].append(value)
    if options.out:
        options.out.write_text(json.dumps([asdict(figure) for figure in _figures(samples)]))
    return 0


@contextmanager
def _machines(name, new_machine, options):
    machines = list(map(new_machine, network.MACHINES))
    try:
        at_once(partial(_prepare, has_registry="change" in options.work), machines)
        yield machines
    finally:
        if options.journals:
            for machine in machines:
                (options.journals / f"{name}-{machine.name}.log").write_text(machine.journal())
        at_once(Machine.remove, machines)


@contextmanager
def _spare_machine(new_machine):
    machine = new_machine(len(network.MACHINES) + 1)
    try:
        _prepare(machine)
        yield machine
    finally:
        machine.remove()


def _prepare(machine, *, has_registry=False):
    if not has_registry:
        # otherwise Swarm would ask a registry for the image before each start
        (machine.root_disk.place / "etc/default/docker").write_text("DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1\n")
    (machine.root_disk.place / "root/.docker").mkdir()
    (machine.root_disk.place / "root/.docker/config.json").write_text(machine.engine.docker_config())
    machine.boot()
    machine.run("systemctl", "start", machine.engine.unit)
    machine.run("docker", "import", "--change", 'CMD ["/serve.sh"]', "image.tar", "web:1")


def _figures(samples):
    for row, by_product in samples.items():
        ours = by_product.pop("encamp")
        median = statistics.median(ours)
        figure = Figure(row.name, median, row.unit, row.better, row.method, repeats=ours)
        for peer, values in by_product.items():
            figure.phases[peer] = statistics.median(values)
            figure.phases[f"encamp / {peer}"] = median / statistics.median(values)
        yield figure


if __name__ == "__main__":
    sys.exit(main())
