"""The workloads of `deploy`. A fourth machine, with an engine of its own, is the developer's."""

import statistics
import threading
import time
from functools import partial
from pathlib import Path

from tests.chaos.programs import pause
from tests.chaos.registry import registry_for
from tests.meta.bench.everyday.client import wait_for_instances
from tests.meta.bench.everyday.products import BY_DEFAULT, EVERY_SECOND, SHARE
from tests.meta.bench.everyday.work import Row, timed

_CHANGE = Row("ship one line", "s", "in an image of 500 MB, from the command until both replicas serve it")
_COMMAND = Row("ship one line, whole command", "s", "until the commands report success")
_BY_DEFAULT = Row("ship one line, default checks", "s", "until both replicas serve it")
_SENT = Row("ship one line, sent", "MB", "all that leaves the developer's machine")
_FIRST = Row("ship 500 MB", "s", "the first deployment, until both replicas serve it")
_UPLOAD = Row("upload 2 GB", "s", "random bytes, to three servers")
_MEMORY = Row("upload 2 GB, memory", "MB", "the largest growth of a server's agent")
_DELAY = Row(
    "upload 2 GB, longest response", "ms", "of a server, to a request that passes its agent's event loop"
)
_CHANGES = 3
_DOCKERFILE = 'FROM web:1\nCOPY large /large\nCOPY start.sh /\nCMD ["sh", "/start.sh"]\n'


def _sent_mb(machine):
    counters = Path(f"/proc/{machine.pid}/net/dev").read_text().splitlines()[2:]
    return sum(int(line.split()[9]) for line in counters if line.split()[0] in ("lan:", "wan:")) / 1e6


def change(product):
    folder = SHARE / "app"
    folder.mkdir(exist_ok=True)
    (folder / "Dockerfile").write_text(_DOCKERFILE)
    with product.developer() as laptop, registry_for(*product.machines, laptop):
        # programs and libraries, which compress as those of real images do
        laptop.shell("tar cf - /usr/lib /usr/bin 2>/dev/null | head -c 500000000 >app/large")
        samples = []
        for version, checks in enumerate([*[EVERY_SECOND] * (1 + _CHANGES), BY_DEFAULT]):
            (folder / "start.sh").write_text(f"VERSION={version} exec /serve.sh\n")
            before_mb = _sent_mb(laptop)
            wait = partial(wait_for_instances, product.machines, version, 2, reads_maps=True)
            samples.append(
                (*timed(partial(product.ship, laptop, checks), wait), _sent_mb(laptop) - before_mb)
            )
            pause(5)
    (folder / "large").unlink()
    first, *changes, by_default = samples
    yield _FIRST, first[0]
    yield _BY_DEFAULT, by_default[0]
    for row, values in zip((_CHANGE, _COMMAND, _SENT), zip(*changes, strict=True), strict=True):
        yield row, statistics.median(values)


def _memory_mb(process, field):
    lines = Path(f"/proc/{process.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(field)) / 1024


def upload(product):
    agents = [machine.processes("agent -config")[0] for machine in product.machines]
    delays_s = []
    is_over = threading.Event()

    def ask():
        while not is_over.wait(0.05):
            delays_s.extend(map(product.response_s, product.machines))

    with product.developer() as laptop:
        laptop.shell(
            "head -c 2000000000 /dev/urandom >/large && tar c /large | docker import - large:1 && rm /large"
        )
        for machine in product.machines:
            product.response_s(machine)
        before_mb = [_memory_mb(agent, "VmRSS") for agent in agents]
        for agent in agents:
            Path(f"/proc/{agent.pid}/clear_refs").write_text("5")
        asker = threading.Thread(target=ask)
        asker.start()
        began_s = time.monotonic()
        try:
            product.command("image push large:1", laptop)
        finally:
            is_over.set()
            asker.join()
        yield _UPLOAD, time.monotonic() - began_s
    yield _MEMORY, max(_memory_mb(agent, "VmHWM") - mb for agent, mb in zip(agents, before_mb, strict=True))
    yield _DELAY, 1000 * max(delays_s)


SHIPPING = {work.__name__: work for work in (change, upload)}
