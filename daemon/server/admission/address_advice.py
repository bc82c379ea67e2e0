"""Warns about a service that is registered with an address which Docker closes to other networks. Pure."""

from collections.abc import Iterable, Iterator

from daemon.model.job import Job
from daemon.model.node import Node
from daemon.model.scopes import ALL
from daemon.server.submission import Submission
lazy from plugins.docker_driver.direct_routing import CLOSED_NETWORKS_ATTRIBUTE

_NODES_SHOWN = 3


def address_warnings(job: Job, nodes: Iterable[Node]) -> Iterator[str]:
    """One warning for each task with such a service. `nodes` is read only if there is one."""
    tasks = [
        (task, group.engine_network(task))
        for group in job.task_groups
        for task in group.tasks
        if task.driver == "docker" and any(service.address_mode == "driver" for service in task.services)
    ]
    if not tasks:
        return
    in_pool = [node for node in nodes if job.node_pool in (ALL, node.node_pool)]
    for task, network in tasks:
        names = sorted(node.name for node in in_pool if network in _closed_networks(node))
        if not names:
            continue
        shown = ", ".join(names[:_NODES_SHOWN])
        if len(names) > _NODES_SHOWN:
            shown += f" and {len(names) - _NODES_SHOWN} more"
        yield (
            f'task "{task.name}" has a service with address_mode = "driver", but on {shown}, Docker drops what other '
            f'networks send to addresses in its network "{network}". Tasks with mode = "bridge" cannot reach the '
            'service there, although its checks pass. Remove address_mode, or set "allow-direct-routing" in '
            "Docker's daemon.json (`encamp help containers`)"
        )


def _closed_networks(node: Node) -> list[str]:
    names = node.attributes.get(CLOSED_NETWORKS_ATTRIBUTE)
    return names.split(",") if names else []


def warn_of_closed_networks(submission: Submission) -> Iterator[str]:
    """A step of admission."""
    return address_warnings(submission.job, submission.state.nodes())
