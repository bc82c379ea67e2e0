"""One-off runs: checks a request against its job, and creates the run. Pure."""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from msgspec.structs import replace

from daemon.api.runs import RunOnceRequest
from daemon.model.alloc import Allocation
from daemon.model.enclosure import Enclosure, TaskValues
from daemon.model.encrypted_env import value_problems
from daemon.model.errors import InvalidInput, NotFound
from daemon.model.job import Job, Task, TaskGroup, VolumeRequest
from daemon.model.one_off import DEFAULT_TIMEOUT_NS, RunSpec
from daemon.model.policies import HOUR, SECOND
from daemon.model.volume import ANONYMOUS_SUFFIX, anonymous_name, source_of
from daemon.server.controllers.launches.runs import derive_run, without_keys
from daemon.state.state import State

_COMMAND_BYTES_MAX = 128 * 1024
_TIMEOUT_MAX_NS = 365 * 24 * HOUR
_MEMORY_MB = range(10, 2**31)


class OneOffRun(NamedTuple):
    job: Job
    withheld_volumes: tuple[str, ...]


def chosen_task(job: Job, request: RunOnceRequest) -> tuple[TaskGroup, Task]:
    """Raises: NotFound, InvalidInput."""
    group = job.group(request.group)
    if group is None:
        names = ", ".join(group.name for group in job.task_groups)
        raise NotFound(f'job "{job.id}" has no group "{request.group}"; it has: {names}')
    names = ", ".join(task.name for task in group.tasks) or "none"
    if request.task:
        task = group.task(request.task)
        if task is None:
            raise NotFound(f'{job.id}/{group.name} has no task "{request.task}"; it has: {names}')
        return group, task
    main = [task for task in group.tasks if task.lifecycle is None]
    if len(main) != 1:
        raise InvalidInput(f"{job.id}/{group.name} has no single main task; select one with -task: {names}")
    return group, main[0]


def check_request(job: Job, request: RunOnceRequest) -> None:
    """Raises InvalidInput with everything that is wrong with the request."""
    problems = []
    if job.stop:
        problems.append("the job is stopped; `encamp job start` starts it")
    if job.parent_id:
        problems.append(f'it is a launch; name its job "{job.parent_id}"')
    if request.detach and request.tty:
        problems.append("a detached run cannot have a terminal")
    if request.memory_mb and request.memory_mb not in _MEMORY_MB:
        problems.append(f"the memory must be from {_MEMORY_MB[0]} to {_MEMORY_MB[-1]} MB")
    if request.timeout_ns and not SECOND <= request.timeout_ns <= _TIMEOUT_MAX_NS:
        problems.append("the timeout must be from 1 s to 365 days")
    if request.command and (not request.command[0] or any("\0" in word for word in request.command)):
        problems.append("the command cannot be empty, or contain a NUL character")
    if sum(len(word.encode()) for word in request.command) > _COMMAND_BYTES_MAX:
        problems.append(
            f"the command has more than {_COMMAND_BYTES_MAX // 1024} KB; pass it on standard input"
        )
    if any(not name or "=" in name or not name.isprintable() for name in request.env):
        problems.append("the name of a variable cannot be empty, or contain = or control characters")
    problems += value_problems(enclosure_of(request, request.task or request.group))
    if problems:
        raise InvalidInput(f'nothing was run in job "{job.id}": {"; ".join(problems)}', problems=problems)


def enclosure_of(request: RunOnceRequest, task: str) -> Enclosure:
    return Enclosure(tasks=(TaskValues(group=request.group, task=task, values=request.env),))


def one_off_run(
    state: State, job: Job, request: RunOnceRequest, *, id_: str, env_ids: dict[str, str], now_ns: int
) -> OneOffRun:
    """`env_ids`: for each variable of the request, the id under which its value will be stored."""
    group, task = chosen_task(job, request)
    requests = _requests(state, job, group, task)
    withheld = {
        label: volume.source
        for label, volume in requests.items()
        if not (request.all_volumes or volume.read_only) and _has_one_writer(state, job, group, volume)
    }
    volumes = {label: volume for label, volume in requests.items() if label not in withheld}
    anonymous = anonymous_name(job.id, group.name)
    spec = RunSpec(
        task=task.name,
        command=request.command,
        env_names=tuple(sorted(env_ids)),
        is_attached=not request.detach,
        tty=request.tty,
        anonymous_volume=anonymous if anonymous in volumes else "",
    )
    # only the group's own instances may merge their seeds
    mounts = (replace(mount, seed=mount.seed if group.schedule else "") for mount in task.volume_mounts)
    encrypted_ids = task.encrypted_ids | env_ids
    task = replace(
        _with_memory(task, request.memory_mb),
        volume_mounts=tuple(mount for mount in mounts if mount.volume in volumes),
        encrypted_env=tuple(sorted(encrypted_ids)),
        encrypted_ids=encrypted_ids,
        lifecycle=None,
        leader=False,
    )
    timeout_ns = request.timeout_ns or DEFAULT_TIMEOUT_NS
    group = replace(group, tasks=(task,), volumes=volumes, max_run_duration_ns=timeout_ns)
    return OneOffRun(derive_run(state, job, group, spec, id_, now_ns), tuple(sorted(withheld.values())))


def _with_memory(task: Task, memory_mb: int) -> Task:
    if not memory_mb:
        return task
    resources = replace(task.resources, memory_mb=memory_mb, memory_max_mb=0)
    return replace(task, resources=resources, config=without_keys(task.config, ("memory_hard_limit",)))


def _requests(state: State, job: Job, group: TaskGroup, task: Task) -> dict[str, VolumeRequest]:
    """The volumes that the task mounts, by label. Those that it only reads are requested read-only."""
    requests = {}
    for label, request in group.volumes.items():
        mounts = [mount for mount in task.volume_mounts if mount.volume == label]
        if mounts:
            is_written = any(mount.seed or not mount.read_only for mount in mounts)
            requests[label] = replace(request, read_only=request.read_only or not is_written)
    anonymous = anonymous_name(job.id, group.name)
    if group.keep_anonymous_volumes and any(volume.name == anonymous for volume in state.volumes.of_job(job)):
        requests[anonymous] = VolumeRequest(name=anonymous, source=anonymous)
    return requests


def _has_one_writer(state: State, job: Job, group: TaskGroup, request: VolumeRequest) -> bool:
    """Whether a program may count on being alone with the data.

    Other runs count only where no instance writes, so that a backup beside a database does not make it look shared.
    """
    source = source_of(request, 0)
    node_ids = {volume.node_id for volume in state.volumes.of_job(job) if volume.name == source}
    node_ids |= {
        alloc.node_id
        for alloc in state.allocs_by_job(*job.key, brief=True)
        if alloc.task_group == group.name and not alloc.client_terminal
    }
    instances: Counter[str] = Counter()
    runs: Counter[str] = Counter()
    for node_id in sorted(node_ids):
        # a CSI volume is the same on all nodes
        place = "" if request.type == "csi" else node_id
        for alloc in state.allocs_by_node(node_id):
            if alloc.namespace == job.namespace and _writes(state, alloc, source):
                owner = state.job(alloc.namespace, alloc.job_id)
                writers = runs if owner is not None and owner.run is not None else instances
                writers[place] += 1
    return 1 in (instances or runs).values()


def _writes(state: State, alloc: Allocation, source: str) -> bool:
    group = None if alloc.client_terminal else state.volumes.group_of(alloc)
    if group is None:
        return False
    if group.keep_anonymous_volumes and source == anonymous_name(alloc.job_id, group.name):
        # each instance has a folder of its own in that volume, and a run gets the first one's
        return alloc.index == 0
    labels = {
        label
        for label, request in group.volumes.items()
        if source_of(request, alloc.index) == source and not request.read_only
    }
    if source in labels and source.endswith(ANONYMOUS_SUFFIX):
        return True  # another run has it, and its engine makes the mounts
    mounts = (mount for task in group.tasks for mount in task.volume_mounts)
    return any(mount.volume in labels and not mount.read_only for mount in mounts)
