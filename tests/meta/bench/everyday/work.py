"""What is measured. Each workload yields rows with their values, and with a name if it has measured a peer."""

import itertools
import time
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import NamedTuple

from tests.chaos.machine import Machine
from tests.chaos.programs import at_once, expect, pause
from tests.meta.bench.everyday.client import wait_for_instances
from tests.meta.bench.everyday.products import BY_DEFAULT, EVERY_SECOND, Service, fill_in
from tests.meta.bench.memory import resident_mb


class Row(NamedTuple):
    name: str
    unit: str
    method: str
    better: str = "lower"


_START = Row("start 50 containers", "s", "on one machine, from the command until all respond")
_MEMORY = Row("memory with 50 containers", "MB", "all processes of that machine, with each page counted once")
_IDLE_CPU = Row("idle CPU with 50 containers", "% of a core", "the whole machine, with a check every 10 s")
_UPDATE = Row("replace 10 containers", "s", "two at a time, from the command until all new ones respond")
_POWER_LOSS = Row("a machine loses power", "s", "a follower, until 6 instances respond on the other two")
_BOOT = Row("all machines boot", "s", "after a power cut, until the first instance responds")
_PROJECT_PORTS = range(8001, 8007)
#: until deployments have ended, and processes that are no longer needed have exited.
_SETTLE_S = 30
_IDLE_S = 20


def timed(command, wait):
    """The seconds until `wait` returns, and those until the command does. They run side by side."""
    began_s = time.monotonic()

    def seconds_of(work):
        work()
        return time.monotonic() - began_s

    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(seconds_of, wait)
        command_s = seconds_of(command)
        return waiting.result(), command_s


def _deploy(product, service):
    """The seconds until all instances respond. Returns when the product has finished, too."""
    wait = partial(wait_for_instances, product.machines, service.version, service.count)
    responding_s, _ = timed(partial(product.deploy, service), wait)
    return responding_s


def _wait_until_empty(product):
    def is_empty():
        return not any(machine.run("docker", "ps", "--quiet") for machine in product.machines)

    expect("the end of all containers", is_empty)
    pause(3)


def _remove(product):
    product.remove()
    _wait_until_empty(product)


def start(product):
    machine = product.follower()
    yield _START, _deploy(product, Service(version=1, count=50, check_s=10, machine=machine.name))
    pause(_SETTLE_S)
    before_s = machine.cpu_s()
    pause(_IDLE_S)
    yield _IDLE_CPU, 100 * (machine.cpu_s() - before_s) / _IDLE_S
    yield _MEMORY, resident_mb(machine.processes())
    _remove(product)


def compose(product):
    for checks, (peer, command) in itertools.product((EVERY_SECOND, BY_DEFAULT), product.project_commands):
        for version, verb in enumerate(("start", "update")):
            fill_in("compose.yaml", version=version, interval=checks.compose_key)
            wait = partial(wait_for_instances, product.machines, version, len(_PROJECT_PORTS), _PROJECT_PORTS)
            responding_s, command_s = timed(partial(product.command, command), wait)
            name = f"{verb} a Compose project with {checks.name}"
            yield Row(name, "s", "until its six services respond"), responding_s, peer
            yield Row(f"{name}, whole command", "s", "until the command reports success"), command_s, peer
        product.remove_project()
        _wait_until_empty(product)


def update(product):
    _deploy(product, Service(version=2, count=10))
    yield _UPDATE, _deploy(product, Service(version=3, count=10))
    _remove(product)


def failures(product):
    """This comes last, because it leaves the cluster as it is."""
    service = Service(version=4, count=6)
    _deploy(product, service)
    assert all(machine.processes("serve.sh") for machine in product.machines), "a machine has no instance"
    at_once(Machine.sync, product.machines)

    victim = product.follower()
    others = [machine for machine in product.machines if machine is not victim]
    responding_s, _ = timed(
        victim.lose_power, partial(wait_for_instances, others, service.version, service.count)
    )
    yield _POWER_LOSS, responding_s
    victim.boot()
    product.wait_until_whole()

    at_once(Machine.sync, product.machines)
    at_once(Machine.lose_power, product.machines)
    began_s = time.monotonic()
    at_once(Machine.boot, product.machines)
    wait_for_instances(product.machines, service.version, 1)
    yield _BOOT, time.monotonic() - began_s


WORKLOADS = {work.__name__: work for work in (start, compose, update, failures)}
