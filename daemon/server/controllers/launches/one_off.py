"""One-off runs: checks a request against its job, and creates the run. Pure."""

from msgspec.structs import replace

from daemon.api.runs import RunOnceRequest
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.job import Job, Task, TaskGroup, VolumeRequest
from daemon.model.policies import HOUR, SECOND
from daemon.model.releases.enclosure import Enclosure, TaskValues
from daemon.model.releases.encrypted_env import value_problems
from daemon.model.runs.one_off import DEFAULT_TIMEOUT_NS, RunSpec
from daemon.model.storage.local_data import (
    config_without_writing,
    leaves_anonymous_volume_unused,
    written_host_paths,
)
from daemon.model.storage.volume import anonymous_name
from daemon.server.controllers.launches.runs import derive_run, without_keys
from daemon.server.controllers.launches.sole_writers import (
    Storage,
    anonymous_storage,
    has_one_writer,
    host_storage,
    mounted_storage,
    written_by_task,
)
from daemon.state.state import State

_COMMAND_BYTES_MAX = 128 * 1024
_TIMEOUT_MAX_NS = 365 * 24 * HOUR
_MEMORY_MB = range(10, 2**31)
_READS_ANONYMOUS_SINCE = 7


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
    if job.rehearsal is not None:
        problems.append("it is the copy of a rehearsal; `encamp exec` runs commands in it")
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
) -> Job:
    """`env_ids`: for each variable of the request, the id under which its value will be stored.

    Raises: NotFound, InvalidInput, Conflict.
    """
    group, task = chosen_task(job, request)
    home = state.node(state.home_node(job))
    if home is not None and home.lost:
        raise Conflict(f'nothing was run, because {home.name}, the node of job "{job.id}", is down')
    writable = _writable(state, job, group, task)
    exclusive = {storage for storage in writable if has_one_writer(state, job, group, storage)}
    if exclusive and request.all_volumes and not request.command:
        raise InvalidInput(
            f"nothing was run: without a command, a second {task.name} would start on the data of the first, and "
            "could destroy it; name a command, such as `sh`"
        )
    protected = set() if request.all_volumes else exclusive
    task = _without_writing(group, task, protected)
    volumes = _requests(group, task)
    anonymous = anonymous_name(job.id, group.name)
    only_reads_anonymous = anonymous_storage(job.id, group) in protected
    if _has_anonymous_volume(state, job, group) and (_is_upgraded(state) or not only_reads_anonymous):
        volumes[anonymous] = VolumeRequest(name=anonymous, source=anonymous, read_only=only_reads_anonymous)
    spec = RunSpec(
        task=task.name,
        command=request.command,
        env_names=tuple(sorted(env_ids)),
        is_attached=not request.detach,
        tty=request.tty,
        anonymous_volume=anonymous if anonymous in volumes else "",
        exclusive_data=tuple(sorted(storage.path for storage in exclusive)),
    )
    # only the group's own instances may merge their seeds
    mounts = (replace(mount, seed=mount.seed if group.schedule else "") for mount in task.volume_mounts)
    encrypted_ids = task.encrypted_ids | env_ids
    task = replace(
        _with_memory(task, request.memory_mb),
        volume_mounts=tuple(mounts),
        encrypted_env=tuple(sorted({*task.encrypted_env, *env_ids})),
        encrypted_ids=encrypted_ids,
        lifecycle=None,
        leader=False,
    )
    timeout_ns = request.timeout_ns or DEFAULT_TIMEOUT_NS
    group = replace(group, tasks=(task,), volumes=volumes, max_run_duration_ns=timeout_ns)
    return derive_run(job, group, spec, id_, now_ns)


def _with_memory(task: Task, memory_mb: int) -> Task:
    if not memory_mb:
        return task
    resources = replace(task.resources, memory_mb=memory_mb, memory_max_mb=0)
    return replace(task, resources=resources, config=without_keys(task.config, ("memory_hard_limit",)))


def _has_anonymous_volume(state: State, job: Job, group: TaskGroup) -> bool:
    if not group.keep_anonymous_volumes or leaves_anonymous_volume_unused(group):
        return False
    name = anonymous_name(job.id, group.name)
    return any(volume.name == name for volume in state.volumes.of_job(job))


def _writable(state: State, job: Job, group: TaskGroup, task: Task) -> set[Storage]:
    writable = written_by_task(group, task, 0)
    if _has_anonymous_volume(state, job, group):
        writable.add(anonymous_storage(job.id, group))
    return writable


def _is_upgraded(state: State) -> bool:
    """A node of 0.6 would let the run write to an anonymous volume that is requested read-only."""
    return all(node.feature_level >= _READS_ANONYMOUS_SINCE for node in state.nodes() if not node.lost)


def _without_writing(group: TaskGroup, task: Task, protected: set[Storage]) -> Task:
    """Without the mounts, it would find the image's empty folders there, and its writes would be lost."""
    mounts = tuple(
        replace(mount, read_only=True, seed="", populate=False)
        if mounted_storage(group.volumes[mount.volume], mount, 0) in protected
        else mount
        for mount in task.volume_mounts
    )
    sources = {source for source in written_host_paths(task) if host_storage(source) in protected}
    return replace(task, volume_mounts=mounts, config=config_without_writing(task, sources))


def _requests(group: TaskGroup, task: Task) -> dict[str, VolumeRequest]:
    """The volumes that the task mounts, by label. Those that it only reads are requested read-only."""
    requests = {}
    for label, request in group.volumes.items():
        mounts = [mount for mount in task.volume_mounts if mount.volume == label]
        if mounts:
            is_written = any(mount.seed or not mount.read_only for mount in mounts)
            requests[label] = replace(request, read_only=request.read_only or not is_written)
    return requests
