"""Whether the upstreams of a group lead anywhere, for `connect status` and `job why`. Pure."""

from collections.abc import Iterator

from daemon.api.connect import MeshUpstream
from daemon.model.job import TaskGroup
from daemon.model.networking.connect import PROXY_SUFFIX, Upstream
from daemon.model.networking.intention import Intention, decide, identity
from daemon.state.state import State


def check(state: State, source: str, destination: str) -> tuple[bool, Intention | None]:
    """Whether one identity may connect to another, and the intention that says so."""
    return decide(state.table("intentions").get, source, destination)


def _declared(namespace: str, group: TaskGroup) -> Iterator[tuple[MeshUpstream, Upstream, str]]:
    """Each upstream, with its destination's namespace. Only nodes know the names that are interpolated."""
    for name, connect in group.connects:
        for each in connect.upstreams:
            there = each.destination_namespace or namespace
            link = MeshUpstream(
                source=identity(namespace, name), destination=identity(there, each.destination_name)
            )
            if "${" not in link.destination + each.datacenter:
                yield link, each, there


def upstreams(state: State, namespace: str, group: TaskGroup) -> Iterator[MeshUpstream]:
    """The upstreams of a group. A source learns nothing about a destination to which it may not connect."""
    for link, upstream, there in _declared(namespace, group):
        allowed = check(state, link.source, link.destination)[0]
        proxies = state.services.named(there, upstream.destination_name + PROXY_SUFFIX) if allowed else ()
        healthy = sum(each.is_usable and upstream.datacenter in ("", each.datacenter) for each in proxies)
        yield MeshUpstream(source=link.source, destination=link.destination, allowed=allowed, healthy=healthy)


def upstream_lines(state: State, namespace: str, group: TaskGroup) -> Iterator[str]:
    """A sentence for each upstream that leads nowhere."""
    for each in upstreams(state, namespace, group):
        there, _, name = each.destination.partition("/")
        shown = name if there == namespace else each.destination
        if not each.allowed:
            source = each.source.partition("/")[2] if there == namespace else each.source
            command = f"encamp intention create -replace -namespace {there} {source} {name}"
            yield f"connections to the upstream {shown} are denied; `{command}` allows them"
        elif each.healthy:
            continue
        elif there == namespace and _lacks_proxy(state, there, name):
            yield (
                f"the upstream {shown} is not in the mesh; give that service `connect {{ sidecar_service {{}} }}`, or "
                "list it in a terminating gateway"
            )
        else:
            yield f"the upstream {shown} has no healthy instance; `encamp service info {name}` shows its instances"


def _lacks_proxy(state: State, namespace: str, name: str) -> bool:
    return bool(state.services.named(namespace, name)) and not state.services.named(
        namespace, name + PROXY_SUFFIX
    )
