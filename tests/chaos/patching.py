"""`encamp cluster patch` from a laptop. Its command asks this computer for the reboot, as it would ask ssh."""

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from itertools import count
from urllib.parse import urljoin

from tests.chaos.clients import LEDGER, SLOW_REQUEST_S, Repeated
from tests.chaos.cluster import Cluster
from tests.chaos.laptop import USER, Laptop, invite
from tests.chaos.programs import Failure, pause

#: the first machine's command also presses Ctrl-C.
_COMMAND = "echo {} >>asked; test -e pressed || { touch pressed; kill -INT $PPID; }; exit 255"
_PATCH = f"encamp cluster patch -yes -- sh -c '{_COMMAND}' 2>&1"
_LIMIT_S = 1200


def cluster_patch(cluster: Cluster) -> None:
    with cluster.operation("cluster-patch", interrupts=("worker",)), Laptop.of(cluster) as laptop:
        laptop.shell(invite(cluster, "-management"))
        laptop.write("asked", "")
        try:
            with _visiting_front(cluster), ThreadPoolExecutor(1) as pool:
                output = pool.submit(laptop.shell, f"{_PATCH}; test $? = 130 && {_PATCH}", timeout_s=_LIMIT_S)
                rebooted: list[str] = []
                while not output.done():
                    for name in (laptop.home / "asked").read_text().split():
                        if name not in rebooted:
                            rebooted.append(name)
                            _reboot(cluster, name)
                    pause(0.2)
                cluster.timeline.remark(output.result())
        finally:
            for token in cluster.read("acl token list"):
                if token["Name"] == USER:
                    cluster.encamp(f"acl token delete {token['AccessorID']}")
            cluster.encamp("ingress ui -disable")
    if sorted(rebooted) != [machine.name for machine in cluster.machines]:
        raise Failure(f"these machines were rebooted: {rebooted}")
    with cluster.operation("rebalance", interrupts=("worker",)):
        cluster.insist("operator rebalance -repair -even -yes")


@contextmanager
def _visiting_front(cluster: Cluster) -> Iterator[None]:
    """The ledger's replicas have no data, so they must serve a page also while its store is away. Raises: Failure."""
    turns = count()
    failures: list[Failure] = []

    def visit() -> None:
        machines = list(cluster.clients.ingresses)
        try:
            cluster.clients.fetch(urljoin(LEDGER, "page"), machines[next(turns) % len(machines)])
        except Failure as failure:
            cluster.timeline.remark(f"the ledger's page: {failure}")
            failures.append(failure)

    with Repeated(visit, 0.25):
        yield
    print(f"{next(turns)} requests for the ledger's page, of which {len(failures)} have failed")
    if failures:
        raise Failure(f"a spread service without data has failed a request: {failures[0]}")


def _reboot(cluster: Cluster, name: str) -> None:
    [machine] = [each for each in cluster.machines if each.name == name]
    interrupts = ("worker", *cluster.bound_to(machine))
    with cluster.operation("reboot", machine, interrupts=interrupts), cluster.out_of_dns(machine):
        pause(SLOW_REQUEST_S)
        machine.shut_down()
        machine.boot()
