"""Lets a new project prefer the node on which the command runs."""

import socket
from contextlib import suppress

from daemon.api.jobs import JOB_PLAN
from daemon.api.nodes import NODE_GET
from daemon.cli.connection.session import Session
from daemon.compose.facts import OwnNode
from daemon.compose.plan import ProjectPlan
from daemon.model.errors import InvalidInput, NotFound, PermissionDenied
from daemon.model.job import Job
from daemon.model.storage.shared_volumes import without_volumes
from daemon.model.storage.volume import anonymous_name

#: in a larger cluster, only the nodes that are named after this machine are asked.
_NODES_MAX = 50
_PLAN_S = 60.0


def find_own_node(session: Session) -> OwnNode | None:
    """The node with this machine's host name and one of its addresses. None too if the cluster has no other."""
    hostname = socket.gethostname()
    with suppress(PermissionDenied):
        stubs = session.ready_nodes()
        if len(stubs) < 2:
            return None
        asked = (stub for stub in stubs if len(stubs) <= _NODES_MAX or stub.name == hostname)
        own = [
            OwnNode(node.id, node.name)
            for node in (session.call(NODE_GET, id=stub.id).node for stub in asked)
            if node.attributes.get("unique.hostname") == hostname
            and _is_own_address(node.attributes.get("unique.network.ip-address", ""))
        ]
        if len(own) == 1:
            return own[0]
    return None


def _is_own_address(address: str) -> bool:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as unused:
        unused.bind((address, 0))
        return bool(address)
    return False


def own_node_id(job: Job, plan: ProjectPlan, session: Session) -> str:
    """The id of this machine's node, if the project has no data yet and can run here; else ""."""
    names = {*plan.volumes, *(anonymous_name(job.id, group.name) for group in job.task_groups)}
    if plan.own_node is None or names & plan.cluster.volumes:
        return ""
    # `apply` may be about to create the namespace
    with suppress(PermissionDenied, InvalidInput, NotFound):
        bare = without_volumes(job, names)
        answer = session.call(JOB_PLAN, job=bare, diff=False, namespace=job.namespace, timeout_s=_PLAN_S)
        if answer.node_name == plan.own_node.name:
            return plan.own_node.id
    return ""
