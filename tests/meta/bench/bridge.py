"""What it adds to a start that the allocation has a network of its own."""

import statistics
import tempfile
import time
from collections.abc import Callable
from functools import partial
from pathlib import Path

from daemon.model.resources import AllocatedPort
from daemon.node.network.networks import Networks
from daemon.node.network.plan import Bridge
from tests.meta.bench.report import Figure
from tests.support.own_network import own_network


def bridged(count: int) -> Figure:
    """Networks with a mapped port, one after the other, on a machine whose network is the benchmark's own."""
    with own_network(), tempfile.TemporaryDirectory(prefix="encamp-bench-") as directory:
        networks = Networks(Bridge(), Path(directory))
        networks.open()
        try:
            # the first one also makes the bridge
            names = [f"a{number}" for number in range(count + 1)]
            made = [_timed(partial(networks.attach, {name: _ports(at)})) for at, name in enumerate(names)][1:]
            removed = [_timed(partial(networks.detach, [name])) for name in names][:-1]
        finally:
            networks.keep_only(())
            networks.close()
    return Figure(
        name="node.bridge",
        value=statistics.median(made),
        unit="ms",
        better="lower",
        includes='what a network of mode "bridge" adds to the start of an allocation (aim: at most 30 ms)',
        phases={"its removal (ms)": statistics.median(removed)},
        repeats=made,
    )


def _ports(number: int) -> tuple[AllocatedPort, ...]:
    return (AllocatedPort(label="http", value=20000 + number, to=8080),)


def _timed(work: Callable[[], object]) -> float:
    began = time.perf_counter()
    work()
    return 1000 * (time.perf_counter() - began)
