"""Turns the chosen rows into what a plan contains: blocks of columns, or single allocations. Pure."""

import msgspec
import numpy as np

from daemon.fleet.columns import Ints, true_rows
from daemon.fleet.fleet import Fleet
from daemon.model.alloc import Allocation, AllocBlock, AllocHealth, PortColumn, picked, u32_column
from daemon.model.errors import InvariantBroken
from daemon.model.resources import AllocatedPort, AllocatedShared, Port
from daemon.scheduler.context import GroupContext
from daemon.scheduler.fit.addresses import address_of
from daemon.scheduler.fit.ports import choose_ports
from daemon.scheduler.fit.unit_ask import AssignedUnits
from daemon.scheduler.reconcile import reschedule
from daemon.scheduler.reconcile.decision import Replace
from daemon.scheduler.usage import group_resources, with_units

#: below this, plain Python is faster than numpy.
_FEW = 64


def block_of(at: GroupContext, rows: list[int], indexes: list[int], *, canary: bool = False) -> AllocBlock:
    """Place one allocation on each of `rows` and return them as a block of columns.

    A row may occur several times. For a group that asks for cores or devices, `rows` has exactly one row.
    """
    plan, group, ranker = at.plan, at.group, at.ranker
    fleet, working = plan.fleet, plan.working
    distinct, positions, counts = _tallied(rows)
    resources = group_resources(group, plan.input.config)
    ports = [_take_ports(at, row) for row in rows] if ranker.ports else []
    if ranker.units:
        [row] = rows
        assigned = ranker.assigned(row)
        if assigned is None:
            raise _nothing_free("cores or devices", at, row)
        resources = with_units(resources, assigned)
        working.place(row, group.name, ranker.ask_at(row), (), assigned.names())
    else:
        working.place_many(distinct, counts, group.name, ranker.ask)
    nodes = distinct.tolist()
    return AllocBlock(
        namespace=plan.job.namespace,
        job_id=plan.job.id,
        job_version=plan.job.version,
        job_spec_index=plan.job.job_modify_index,
        task_group=group.name,
        eval_id=plan.input.evaluation.id,
        deployment_id=plan.deployment_id,
        canary=canary,
        awaits_probe=_awaits_probe(at),
        count=len(rows),
        ids=plan.ids.uuids(len(rows)),
        nodes=picked(fleet.ids, nodes),
        node_names=picked(fleet.names, nodes),
        node_epochs=tuple(fleet.epochs[distinct].tolist()),
        node_rows=u32_column(positions),
        indexes=u32_column(indexes[: len(rows)]),
        ports=_columns(ports, nodes, at),
        allocated_resources=resources,
        metrics=at.metric,
        create_time_ns=plan.input.now_ns,
    )


def _tallied(rows: list[int]) -> tuple[Ints, list[int], Ints]:
    """The distinct rows in order, the position of each placement's row among them, and how often each row occurs."""
    if len(rows) > _FEW:
        # np.unique takes three times as long
        chosen = np.array(rows, dtype=np.int64)
        counts = np.bincount(chosen)
        found = true_rows(counts > 0)
        return found, found.searchsorted(chosen).tolist(), counts[found]
    tally: dict[int, int] = {}
    for row in rows:
        tally[row] = tally.get(row, 0) + 1
    distinct = sorted(tally)
    position = {row: i for i, row in enumerate(distinct)}
    return (
        np.array(distinct, dtype=np.int64),
        [position[row] for row in rows],
        np.array([tally[row] for row in distinct], dtype=np.int64),
    )


def _take_ports(at: GroupContext, row: int) -> tuple[AllocatedPort, ...]:
    """Choose ports for one more allocation on the row. The ranker has checked that enough are free."""
    ports = choose_ports(at.plan.working, row, at.ranker.ports, at.plan.ids)
    if ports is None:
        raise _nothing_free("ports", at, row)
    at.plan.working.take_ports(row, (port.value for port in ports))
    return ports


def _nothing_free(what: str, at: GroupContext, row: int) -> InvariantBroken:
    return InvariantBroken(
        f"the ranker offered a node without free {what}", group=at.group.name, node_id=at.plan.fleet.ids[row]
    )


def _columns(
    ports: list[tuple[AllocatedPort, ...]], nodes: list[int], at: GroupContext
) -> tuple[PortColumn, ...]:
    if not ports:
        return ()
    ranker = at.ranker
    asked = (*ranker.ports.static, *ranker.ports.dynamic)
    kinds = {(port.host_network, port.loopback, port.address): port for port in asked}
    addresses = {kind: _addresses(at.plan.fleet, nodes, port) for kind, port in kinds.items()}
    return tuple(
        PortColumn(
            label=port.label,
            to=port.to,
            values=np.array([held[i].value for held in ports], dtype="<u2").tobytes(),
            host_ips=addresses[port.host_network, port.loopback, port.address],
            static=i < len(ranker.ports.static),
            ignore_collision=port.ignore_collision,
        )
        for i, port in enumerate(asked)
    )


def _addresses(fleet: Fleet, nodes: list[int], port: Port) -> tuple[str, ...]:
    """Address of the port on each node; a single address when all are equal."""
    addresses = tuple(address_of(fleet, row, port) for row in nodes)
    return addresses[:1] if len(set(addresses)) == 1 else addresses


def _awaits_probe(at: GroupContext) -> bool:
    return at.plan.input.has_prober and bool(at.group.probed)


def row_of(
    at: GroupContext, request: Replace, row: int, ports: tuple[AllocatedPort, ...], assigned: AssignedUnits
) -> Allocation:
    """Build one allocation that replaces another."""
    plan, group = at.plan, at.group
    job, previous = plan.job, request.previous
    resources = with_units(group_resources(group, plan.input.config), assigned)
    tracker = previous.reschedule_tracker
    if request.reschedule and group.reschedule_policy is not None:
        tracker = reschedule.tracker_of_replacement(previous, group.reschedule_policy, plan.input.now_ns)
    elif request.tied or request.overlaps:
        # an update starts a new reschedule history.
        tracker = None
    return Allocation(
        id=plan.ids.uuid(),
        name=f"{job.id}.{group.name}[{request.index}]",
        namespace=job.namespace,
        job_id=job.id,
        job_version=job.version,
        job_spec_index=job.job_modify_index,
        task_group=group.name,
        node_id=plan.fleet.ids[row],
        node_name=plan.fleet.names[row],
        eval_id=plan.input.evaluation.id,
        deployment_id=plan.deployment_id,
        deployment_status=AllocHealth(canary=True) if request.canary else None,
        allocated_resources=msgspec.structs.replace(
            resources, shared=AllocatedShared(disk_mb=resources.shared.disk_mb, ports=ports)
        ),
        reschedule_tracker=tracker,
        previous_allocation=previous.id,
        overlaps=request.overlaps,
        awaits_probe=_awaits_probe(at),
        metrics=at.metric,
        create_time_ns=plan.input.now_ns,
        modify_time_ns=plan.input.now_ns,
    )
