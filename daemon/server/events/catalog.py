"""The events that subscribers of the HTTP API get, with Nomad's topics, types and keys. Pure.

Theory: Nomad names an event after the request that has caused it. Changes do not say which one that was, so the type is
derived from the difference between the rows.

Not here: the events of Event.Stream, which keep their released form (topics.py).
"""

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, NamedTuple

from msgspec.structs import replace

from daemon.api.events import PAYLOADS
from daemon.model.alloc import Allocation
from daemon.model.node import Node
from daemon.model.releases.deployment import Deployment
from daemon.model.security.acl import as_kind
from daemon.state.allocs.task_packing import unpack_states
from daemon.state.changes import Changes


class Found(NamedTuple):
    """An event whose object is not made yet: a busy entry has thousands, and most readers want few of them."""

    type: str
    key: str
    make: Callable[[], Any]
    namespace: str = ""
    filter_keys: tuple[str, ...] = ()
    is_deleted: bool = False


class Topic(NamedTuple):
    """Who may see the events of a topic, and how they are found."""

    capability: str
    find: Callable[[Changes], Iterator[Found]]


def _same(row: Any) -> Callable[[], Any]:
    return lambda: row


def _jobs(changes: Changes) -> Iterator[Found]:
    for before, after in changes.jobs:
        if (job := after or before) is None:
            continue
        if before is not None and after is not None and before.job_modify_index == after.job_modify_index:
            kind = (
                "PlanResult"
                if changes.blocks
                else "AllocationUpdated"
                if changes.allocs
                else "EvaluationUpdated"
            )
        else:
            kind = "JobDeregistered" if after is None or after.stop else "JobRegistered"
        yield Found(kind, job.id, _same(job), job.namespace, is_deleted=after is None)


def _evaluations(changes: Changes) -> Iterator[Found]:
    for _, row in changes.evals:
        if row is not None:
            yield Found(
                "EvaluationUpdated", row.id, _same(row), row.namespace, (row.job_id, row.deployment_id)
            )


def _deployments(changes: Changes) -> Iterator[Found]:
    for before, row in changes.deployments:
        if row is not None:
            yield Found(_deployment_type(before, row), row.id, _same(row), row.namespace, (row.job_id,))


def _deployment_type(before: Deployment | None, after: Deployment) -> str:
    if before is None:
        return "PlanResult"
    pairs = [(old, new) for name, new in after.task_groups.items() if (old := before.task_groups.get(name))]
    if any(old.promoted != new.promoted for old, new in pairs):
        return "DeploymentPromotion"
    if before.status == after.status and any(
        (old.healthy_allocs, old.unhealthy_allocs) != (new.healthy_allocs, new.unhealthy_allocs)
        for old, new in pairs
    ):
        return "DeploymentAllocHealth"
    return "DeploymentStatusUpdate"


def _allocations(changes: Changes) -> Iterator[Found]:
    for block in changes.blocks:
        keys = (block.job_id, block.deployment_id)
        for number in range(block.count):
            yield Found(
                "PlanResult", block.alloc_id(number), partial(block.row, number), block.namespace, keys
            )
    for before, row in changes.allocs:
        if row is not None:
            make = partial(_with_states, row, changes.task_states.get(row.id))
            yield Found(
                _allocation_type(before, row), row.id, make, row.namespace, (row.job_id, row.deployment_id)
            )


def _with_states(alloc: Allocation, states: bytes | None) -> Allocation:
    return replace(alloc, task_states=unpack_states(states)) if states else alloc


def _allocation_type(before: Allocation | None, after: Allocation) -> str:
    if before is None or (before.desired_status, before.job_version) != (
        after.desired_status,
        after.job_version,
    ):
        return "PlanResult"
    is_asked = before.desired_transition != after.desired_transition
    return "AllocationUpdateDesiredStatus" if is_asked else "AllocationUpdated"


def _services(changes: Changes) -> Iterator[Found]:
    for before, after in changes.pairs_of("services"):
        ids = {each.id for each in after}
        gone = [("ServiceDeregistration", each) for each in before if each.id not in ids]
        for kind, each in gone + [("ServiceRegistration", each) for each in after if each not in before]:
            yield Found(kind, each.id, _same(each), each.namespace, (each.job_id, each.service_name))


def _nodes(changes: Changes) -> Iterator[Found]:
    for before, after in changes.nodes:
        if (node := after or before) is not None:
            yield Found(_node_type(before, after), node.id, partial(replace, node, secret_id=""))


def _node_type(before: Node | None, after: Node | None) -> str:
    if before is None or after is None:
        return "NodeRegistration" if before is None else "NodeDeregistration"
    if before.drain_strategy != after.drain_strategy:
        return "NodeDrain"
    if before.scheduling_eligibility != after.scheduling_eligibility:
        return "NodeEligibility"
    is_same = (before.attributes, before.meta, before.node_resources) == (
        after.attributes,
        after.meta,
        after.node_resources,
    )
    return "NodeStreamEvent" if is_same else "NodeRegistration"


def _plain(
    topic: str, table: str, key: str, *filter_keys: str, verb: str = "Upserted"
) -> Callable[[Changes], Iterator[Found]]:
    """For a table whose rows are only written and deleted. The type of the payload leaves their secrets out."""

    def find(changes: Changes) -> Iterator[Found]:
        for before, after in changes.pairs_of(table):
            row = after or before
            yield Found(
                topic + ("Deleted" if after is None else verb),
                getattr(row, key),
                _same(row.stub) if table == "variables" else partial(as_kind, PAYLOADS[topic][1], row),
                getattr(row, "namespace", ""),
                tuple(getattr(row, name) for name in filter_keys),
                after is None,
            )

    return find


#: in the order in which the events of an entry are sent.
TOPICS = {
    "Job": Topic("read-job", _jobs),
    "Evaluation": Topic("read-job", _evaluations),
    "Deployment": Topic("read-job", _deployments),
    "Allocation": Topic("read-job", _allocations),
    "Service": Topic("read-services", _services),
    "Node": Topic("node:read", _nodes),
    "Namespace": Topic("self:read", _plain("Namespace", "namespaces", "name")),
    "NodePool": Topic("read-node-pool", _plain("NodePool", "node_pools", "name")),
    "HostVolume": Topic(
        "host-volume-read",
        _plain("HostVolume", "volumes", "id", "id", "name", "plugin_id", verb="Registered"),
    ),
    "Variable": Topic("list-variables", _plain("Variable", "variables", "path", verb="Updated")),
    "ACLToken": Topic("cluster:manage", _plain("ACLToken", "acl_tokens", "accessor_id")),
    "ACLPolicy": Topic("cluster:manage", _plain("ACLPolicy", "acl_policies", "name")),
    "ACLRole": Topic("cluster:manage", _plain("ACLRole", "acl_roles", "id", "name")),
    "ACLAuthMethod": Topic("cluster:manage", _plain("ACLAuthMethod", "acl_auth_methods", "name")),
    "ACLBindingRule": Topic(
        "cluster:manage", _plain("ACLBindingRule", "acl_binding_rules", "id", "auth_method")
    ),
}
