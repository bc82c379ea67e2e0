"""What `encamp cluster patch` needs to know of the machines, and what it will do to them. Pure."""

import re
from collections import Counter
from collections.abc import Container, Iterator, Mapping, Sequence

from daemon.api.patching import PlannedMachine
from daemon.model.alloc import Allocation
from daemon.model.enums import Eligibility, JobType, NodeStatus
from daemon.model.job import Job
from daemon.model.node import BOOT_ID, LEAVE_MARK, PATCH_MARK
from daemon.model.server import ServerHealth
from daemon.server.cluster.health import ALIVE
from daemon.server.cluster.patch_steps import Standing
from daemon.server.cluster.removal import Machine
from daemon.state.kept_by_data import is_kept_by_data
from daemon.state.state import State

#: a machine names itself, and its name becomes a word of a command. So it is no option, and has no special character.
_HOST_NAME = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,252}")

JobKeys = Container[tuple[str, str]]


def standing_of(machine: Machine, voters: int, server_boots: Mapping[str, str]) -> Standing:
    node, server = machine.node, machine.server
    standing = Standing(machine.ids[-1], machine.name)
    if server is not None:
        standing = standing._replace(
            boot_id=server_boots.get(server.id, ""),
            is_up=server.status == ALIVE,
            must_hand_over=server.leader and voters > 1,
        )
    if node is None:
        return standing
    is_eligible = node.scheduling_eligibility == Eligibility.ELIGIBLE
    marks = node.last_drain.meta if node.last_drain is not None else {}
    return standing._replace(
        node_id=node.id,
        boot_id=node.attributes.get(BOOT_ID, ""),
        is_up=standing.is_up and node.status == NodeStatus.READY and not node.awaits_agent,
        is_shutting_down=not is_eligible and LEAVE_MARK in marks,
        needs_drain=is_eligible or PATCH_MARK not in marks,
        takes_work=is_eligible and node.drain_strategy is None,
    )


def _stays(state: State, alloc: Allocation, tied: JobKeys) -> bool:
    """Whether it runs on until the machine shuts down. `tied`: the jobs that no other node suits."""
    job = state.job(alloc.namespace, alloc.job_id)
    if job is None or job.type is JobType.SYSTEM:
        return not alloc.terminal
    return _is_kept(state, job, alloc, tied) and not alloc.terminal and not job.is_one_off


def _is_kept(state: State, job: Job, alloc: Allocation, tied: JobKeys) -> bool:
    return job.type is JobType.SERVICE and (job.key in tied or is_kept_by_data(state, job, alloc))


def leaving(state: State, node_id: str, tied: JobKeys) -> list[str]:
    """The jobs that a drain has yet to move, or to wait for."""
    live = (alloc for alloc in state.allocs_by_node(node_id) if not alloc.client_terminal)
    return sorted({alloc.job_id for alloc in live if not _stays(state, alloc, tied)})


def staying(state: State, node_id: str, tied: JobKeys) -> set[tuple[str, str]]:
    """The jobs that have an instance there that no drain can move, also one that has failed."""
    found = set()
    for alloc in state.allocs_by_node(node_id):
        job = state.job(alloc.namespace, alloc.job_id)
        if job is not None and _is_kept(state, job, alloc, tied):
            found.add(job.key)
    return found


def planned(
    state: State, machine: Standing, servers: Sequence[ServerHealth], tied: JobKeys
) -> PlannedMachine:
    voters = [server.id for server in servers if server.voter]
    return PlannedMachine(
        name=machine.name,
        outages=tuple(sorted(set(_outages(state, machine.node_id, tied)))),
        is_ingress=machine.node_id in state.routes.settings.approved,
        ends_quorum=machine.id in voters and len(voters) <= 2,
    )


def _outages(state: State, node_id: str, tied: JobKeys) -> Iterator[str]:
    for alloc in state.allocs_by_node(node_id):
        job = state.job(alloc.namespace, alloc.job_id)
        if job is None or job.type is not JobType.SERVICE or not _stays(state, alloc, tied):
            continue
        siblings = (each for each in state.allocs_by_job(*job.key) if each.task_group == alloc.task_group)
        if not any(each.node_id != node_id and not each.terminal for each in siblings):
            yield job.id if job.colocate or len(job.task_groups) == 1 else f"{job.id}/{alloc.task_group}"


def obstacles(machines: Sequence[Standing], *, reboots: bool) -> Iterator[str]:
    """Of those whose turns are to come."""
    for name, count in sorted(Counter(machine.name for machine in machines).items()):
        if not _HOST_NAME.fullmatch(name):
            yield f"{name[:80]!r} is no plain host name; give that machine another `name`"
        elif count > 1:
            yield f"{count} machines are named {name}; give each a `name` of its own"
    for machine in machines:
        if reboots and machine.is_up and not machine.boot_id:
            yield f"{machine.name} does not say when it has booted; upgrade its agent"
