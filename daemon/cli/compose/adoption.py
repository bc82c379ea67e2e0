"""`-adopt`: takes over a project that runs under Docker Compose, with copies of its data.

Theory: everything that can be checked is checked before a container stops. After that, each step registers how it is
undone, so that a failure or an interruption starts the Compose project again. The originals are only read.
"""

import os
import re
import shlex
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress
from functools import partial
from graphlib import TopologicalSorter
from pathlib import Path
from typing import Any, NamedTuple

import click
from msgspec.structs import replace

from daemon.api.jobs import JOB_DEREGISTER, JOB_REGISTER
from daemon.api.volumes import VOLUME_DELETE, VOLUME_GET
from daemon.cli.commands.volume.lifecycle import put_host_volume
from daemon.cli.compose import user_engine
from daemon.cli.compose.local_engine import Nodes, how_to_allow, require_settings
from daemon.cli.compose.provisions import project_volume
from daemon.cli.compose.user_engine import docker, inspect, written_outside_mounts
from daemon.cli.connection.session import Session
from daemon.cli.terminal.text import clean, first_of, size
from daemon.cli.volumes import archives as volume_archives
from daemon.compose.plan import ProjectPlan
from daemon.compose.storage import allowing
from daemon.model.base import NS_PER_S
from daemon.model.enums import ClientStatus
from daemon.model.errors import Conflict, EncampError, NotFound
from daemon.model.job import Job, JobSource
from daemon.model.policies import Constraint
from daemon.model.storage.seeds import DATA
from daemon.model.storage.volume import VolumeKind, anonymous_name
from plugins.docker_driver.mounts import anonymous_folder

_LABEL = "com.docker.compose."
_MEASURE_S = 20.0
_FILES_MAX = 5
#: one line of the way back: VOLUME, the directory in it, the original, and optionally the entry of that directory.
_PUT_BACK = """put_back() {
  encamp volume export%s -path "$2" "$1" >"$1.back.tar" && sudo mkdir "$3.new" &&
    sudo tar --xattrs --numeric-owner -xpf "$1.back.tar" -C "$3.new" && rm "$1.back.tar" &&
    sudo mv "$3" "$3.before-$(date +%%s)" && sudo mv "$3.new${4-}" "$3"
}"""


class _Container(NamedTuple):
    name: str
    service: str
    number: int
    is_running: bool
    is_unhealthy: bool
    #: as `docker update --restart` takes it.
    policy: str
    stop_s: int
    mounts: list[dict[str, Any]]
    environment: list[str]
    #: the Compose files from which it was made, and the folder of their project.
    files: list[str]
    folder: str


def _containers(project: str) -> Iterator[_Container]:
    filters = (f"--filter=label={_LABEL}{each}" for each in (f"project={project}", "oneoff=False"))
    for each in inspect("container", *docker("ps", "--all", "--quiet", *filters).split()):
        labels, policy = each["Config"]["Labels"], each["HostConfig"]["RestartPolicy"]
        yield _Container(
            name=each["Name"].lstrip("/"),
            service=labels.get(f"{_LABEL}service", ""),
            number=int(labels.get(f"{_LABEL}container-number", 1)),
            is_running=each["State"]["Running"],
            is_unhealthy=(each["State"].get("Health") or {}).get("Status") == "unhealthy",
            policy=f"{policy['Name'] or 'no'}:{policy['MaximumRetryCount']}".removesuffix(":0"),
            stop_s=max(each["Config"].get("StopTimeout") or 0, 10),
            mounts=each["Mounts"],
            environment=each["Config"].get("Env") or [],
            files=[path for path in labels.get(f"{_LABEL}project.config_files", "").split(",") if path],
            folder=labels.get(f"{_LABEL}project.working_dir", "/"),
        )


def _require_named_files(container: _Container, named: tuple[str, ...]) -> None:
    """A file that Compose reads by itself often has the volumes and ports. Raises: Conflict."""
    known = set(map(os.path.realpath, named))
    for path in container.files:
        # the project's folder may have been moved or copied since
        here = os.path.join(os.path.dirname(named[0]), os.path.relpath(path, container.folder))
        if known.isdisjoint(map(os.path.realpath, (path, here))):
            raise Conflict(
                f"Compose has made the container {container.name} with {path}, which you have not named; add "
                f"`-f {shlex.quote(path)}`, or first run `docker compose up -d --force-recreate` without that file"
            )


def _inside(volume: str) -> str:
    return DATA if VolumeKind.of_name(volume) is VolumeKind.SEEDED else "."


def _on_node(node_id: str) -> Constraint:
    return Constraint(l_target="${node.unique.id}", r_target=node_id)


class Adoption:
    """Making one reads the engine and the cluster, and changes nothing. Raises: Conflict."""

    def __init__(self, session: Session, job: Job, plan: ProjectPlan) -> None:
        self._session, self._job, self._plan = session, job, plan
        self._at: dict[str, Any] = {"namespace": job.namespace}
        if plan.cluster.running_job is not None:
            raise Conflict(f'encamp runs the job "{job.id}" already; leave out -adopt, or stop the job first')
        if plan.place.is_elsewhere:
            raise Conflict(
                f'the job would use the volume "{plan.place.volume}", and not the folder that Compose has written to; '
                "to adopt that folder, purge the job and delete the volume first"
            )
        if plan.bypassing_paths:
            raise Conflict(
                f"a service mounts {min(plan.bypassing_paths)}, and would not see the copy that the others get; "
                "write that path as a relative one, or set `x-encamp: {directory: FOLDER}`"
            )
        containers = list(_containers(job.id))
        for container in containers:
            _require_named_files(container, plan.files)
        self._containers = self._in_start_order(containers)
        #: volume -> directory in it -> a Docker volume or an absolute path.
        self._copies: dict[str, dict[str, str]] = {}
        present = docker("volume", "ls", "--quiet").split()
        for name, source in plan.sources.items():
            # another adopted project may have brought an external volume
            if (plan.volumes[name] or name not in plan.cluster.volumes) and (
                os.path.exists(source) if "/" in source else source in present
            ):
                self._copies[name] = {_inside(name): source}
            elif source in present:
                session.console.warn(
                    f'the job uses the existing volume "{name}"; what Compose has written to {source} since that '
                    f"was copied is not in it"
                )
        #: allocations of the failed job may still run.
        self._may_run = False
        for container in self._containers:
            self._add_mounts(container)
            self._check_settings(container)
        if not (self._containers or self._copies):
            raise Conflict(
                f'your engine has nothing of a Compose project "{job.id}"; `docker compose ls` lists the names '
                f"for -name"
            )
        self._originals = {
            source: self._original(source) for each in self._copies.values() for source in each.values()
        }
        if taken := sorted(self._copies.keys() & plan.cluster.volumes):
            raise Conflict(
                f"these volumes exist already: {', '.join(taken)}. To copy the data again, delete them with "
                f"`encamp volume delete`"
            )
        self._nodes = Nodes(session, job)
        local = sorted(self._nodes.local, key=lambda node: node.id != plan.place.node_id)
        self._node = next(iter(local), None)
        if plan.place.node_id and (self._node is None or self._node.id != plan.place.node_id):
            raise Conflict(
                f"{plan.place.directory} is on a node that does not use your engine; "
                "set `x-encamp: {in_place: false}` to copy it"
            )
        require_settings(session, job, plan, self._node)
        self._check_host_paths()
        self._check_network()

    def _check_network(self) -> None:
        if self._node is None or not any(group.has_own_network for group in self._job.task_groups):
            return
        if problem := self._node.attributes.get("network.bridge.problem"):
            raise Conflict(f"node {self._node.name} could not start the project: {problem}")

    def _in_start_order(self, found: list[_Container]) -> list[_Container]:
        groups = {group.name: group for group in self._job.task_groups}
        order = TopologicalSorter(
            {name: [each.group for each in group.depends_on] for name, group in groups.items()}
        )
        services = [task.name for name in order.static_order() for task in groups[name].tasks]
        if stray := next((each for each in found if each.is_running and each.service not in services), None):
            raise Conflict(
                f'the container {stray.name} runs the service "{stray.service}", which these files lack; add its '
                f"-f or -profile, or stop it"
            )
        return sorted(
            (each for each in found if each.service in services),
            key=lambda each: (services.index(each.service), each.number),
        )

    def _add_mounts(self, container: _Container) -> None:
        """Add its anonymous volumes. Its other data must be where the files say."""
        group = next(each for each in self._job.task_groups if each.task(container.service))
        index = [each for each in self._containers if each.service == container.service].index(container)
        for mount in (each for each in container.mounts if each["RW"] and each["Type"] in ("bind", "volume")):
            source, target = mount.get("Name") or mount["Source"], mount["Destination"]
            expected = self._plan.originals.get((container.service, target), "")
            if not expected and re.fullmatch("[0-9a-f]{64}", source):
                if group.keep_anonymous_volumes:
                    inside = anonymous_folder(str(index), container.service, target)
                    self._copies.setdefault(anonymous_name(self._job.id, group.name), {})[inside] = source
            elif not expected or os.path.realpath(expected) != os.path.realpath(source):
                raise Conflict(
                    f"the container {container.name} has {source} at {target}, but these files have "
                    f"{expected or 'nothing'} there; use the folder, the -f options and the variables with which "
                    f"it was started"
                )
            elif "/" in source:
                # it may be on another machine than this command
                self._copies |= {
                    name: {_inside(name): source}
                    for name, each in self._plan.sources.items()
                    if each == expected
                }

    def _check_settings(self, container: _Container) -> None:
        if container.is_running and container.is_unhealthy:
            raise Conflict(
                f"the container {container.name} is unhealthy, so the job would never become healthy; correct or "
                "disable its healthcheck, and run `docker compose up -d` first"
            )
        group, task = next(
            (group, task) for group in self._job.task_groups if (task := group.task(container.service))
        )
        given = {name: f"{name}={value}".replace("${char.dollar}", "$") for name, value in task.env.items()}
        given |= {name: f"{name}={value}" for name, value in self._plan.local_values[task.name].items()}
        others = [
            f"another value of {name}" for name, each in given.items() if each not in container.environment
        ]
        if (count := sum(each.service == task.name for each in self._containers)) > group.count:
            others.append(f"{count} replicas")
        if others:
            raise Conflict(
                f'the service "{task.name}" runs with {others[0]}, unlike in these files; use the variables with '
                f"which it was started, or run `docker compose up -d` first"
            )

    def _original(self, source: str) -> str:
        """Its path on the engine's machine."""
        own = {each.name for each in self._containers}
        if others := sorted(
            set(docker("ps", f"--filter=volume={source}", "--format={{.Names}}").split()) - own
        ):
            raise Conflict(
                f"the container {others[0]} uses {source} too, and would not see the copy; stop it first"
            )
        if "/" in source:
            return os.path.realpath(source)
        [volume] = inspect("volume", source)
        if volume["Driver"] != "local" or volume.get("Options"):
            raise Conflict(
                f'the Docker volume "{source}" has a driver or options; mount its storage on the node, and use '
                f"`encamp volume register`"
            )
        return str(volume["Mountpoint"])

    def _check_host_paths(self) -> None:
        if not (paths := sorted(self._plan.host_paths)):
            return
        if self._node is None:
            raise Conflict(
                f"the project mounts {paths[0]}, but no suitable node uses your engine; start an agent on its machine"
            )
        attributes = self._node.attributes
        allowed = list(filter(None, attributes.get("driver.docker.volumes.allowed_paths", "").split(",")))
        refused = [
            each
            for each in paths
            if not any(Path(each).resolve().is_relative_to(Path(root).resolve()) for root in allowed)
        ]
        if refused and "driver.docker.volumes.enabled" not in attributes:
            raise Conflict(
                f"node {self._node.name} does not allow the host path {refused[0]}. "
                f"{how_to_allow(self._plan)}\n\n{allowing([*allowed, *refused])}"
            )

    @property
    def _in_place(self) -> list[str]:
        """The paths that the job shares with the containers of Compose."""
        place = self._plan.place
        of_folder = (mount for mount in self._plan.mounts if place.volume and mount.source == place.volume)
        paths = {os.path.normpath(os.path.join(place.directory, mount.subpath)) for mount in of_folder}
        return sorted(paths | self._plan.host_paths)

    def _size_of(self, source: str) -> str:
        """The services are down while it is copied."""
        words = ["du", "-sb", "--", self._originals[source]]
        with suppress(OSError, subprocess.SubprocessError):
            done = subprocess.run(words, capture_output=True, timeout=_MEASURE_S, check=True)
            return size(int(done.stdout.split()[0]))
        return "size unknown; see `docker system df -v`"

    def _about_other_files(self) -> Iterator[str]:
        """What a container has written outside its mounts stays in that container."""
        for container in self._containers:
            if paths := written_outside_mounts(
                container.name, [mount["Destination"] for mount in container.mounts]
            ):
                yield (
                    f"leave these files in {container.name}, because no mount has them: {first_of(paths, _FILES_MAX)}. "
                    "`docker cp` fetches them"
                )

    def _about_ports(self) -> list[str]:
        """Under Compose, a port without an address responds at all of them, and to everybody."""
        networks = (
            network for group in self._job.task_groups for network in group.networks if network.is_own
        )
        ports = [port for network in networks for port in network.reserved_ports]
        numbers = sorted(
            {port.value for port in ports if not port.all_addresses and port.host_network in ("", "default")}
        )
        if kept_open := sorted(port.value for port in ports if port.public):
            return [
                f"keep these ports open to everybody: {', '.join(map(str, kept_open))}. Before the next update, write "
                "`0.0.0.0:` before them, or close them with `x-encamp: {ports: private}`"
            ]
        if not numbers or not self._plan.cluster.has_private_ports:
            return []
        address = self._node.attributes.get("unique.network.ip-address") if self._node else None
        return [
            f"publish these ports only at {address or 'the address of the node'}, and no longer at localhost or "
            f"other addresses: {', '.join(map(str, numbers))}. Write `0.0.0.0:` before a port to keep it as it is"
        ]

    def _about_copied_folders(self) -> list[str]:
        if not any("/" in source for source in self._originals):
            return []
        return [
            "Later edits of the copied folders have no effect. Add :ro to those that services only read. Folders stay "
            "in place if the project is below the node's `allowed_paths`; see `encamp help compose`."
        ]

    def confirm(self, *, may_ask: bool) -> None:
        """Show what will happen."""
        names = ", ".join(each.name for each in self._containers)
        steps = [f"stop these containers, and turn off their restart policies: {names}"] * bool(names)
        steps += [
            f'copy {source} into the volume "{name}" ({self._size_of(source)})'
            for name, each in self._copies.items()
            for source in each.values()
        ]
        steps += [f"keep using {path} in place" for path in self._in_place]
        steps += self._about_other_files()
        steps += self._about_ports()
        steps.append(
            "start the job" + (f" on node {self._node.name}" if self._node else ", but not with your engine")
        )
        self._session.console.progress(
            [
                f'Adopting the Compose project "{self._job.id}" will:',
                *(clean(f"  - {each}") for each in steps),
                *map(clean, self._about_copied_folders()),
            ]
        )
        if may_ask and not click.confirm("Continue?", default=False, err=True):
            raise click.Abort

    def near(self, job: Job) -> Job:
        """The job with a constraint for the node of the user's engine, if there is one."""
        return replace(job, constraints=(*job.constraints, _on_node(self._node.id))) if self._node else job

    def run(
        self, job: Job, source: JobSource, provide: Callable[[str], None], submit: Callable[[Job], int]
    ) -> int:
        """`provide` writes what else the job needs, beside the volumes on a node.

        `submit` runs a job until it is healthy, and returns the exit code.
        """
        session = self._session
        with ExitStack() as handlers, ExitStack() as undo:
            for number in (signal.SIGTERM, signal.SIGHUP):
                handlers.callback(signal.signal, number, signal.signal(number, signal.default_int_handler))
            with ExitStack() as unused:
                node_id = self._create_volumes(unused)
                provide(node_id)
                self._stop_containers(undo)
                for name, sources in self._copies.items():
                    count = volume_archives.upload(session, name, user_engine.archive(sources), **self._at)
                    session.console.progress([f'Copied {size(count)} into the volume "{name}".'])
                unused.pop_all()
            undo.callback(self._stop_job)
            # nothing else would lead the first allocations to their host paths and anonymous volumes
            is_led = len(self._nodes.all) == 1 or not node_id or (job.colocate and self._plan.volumes)
            here = () if is_led else (_on_node(node_id),)
            if code := submit(replace(job, constraints=(*job.constraints, *here))):
                return code
            undo.pop_all()
        session.console.progress(self._way_back())
        if here:
            session.call(JOB_REGISTER, job=job, submission=source, **self._at)
        return 0

    def _create_volumes(self, unused: ExitStack) -> str:
        """Returns the id of their node."""
        session, plan, node_id = self._session, self._plan, self._node.id if self._node else ""
        own = {name for name, is_own in plan.volumes.items() if is_own} - {plan.place.volume}
        for name in sorted((self._copies.keys() | own) - plan.cluster.volumes):
            volume = project_volume(self._job, name)
            # only the agent and the engine need to enter the directory of anonymous volumes
            volume = replace(
                volume, node_id=node_id, parameters=volume.parameters if name in plan.volumes else {}
            )
            put_host_volume(session, volume, self._job.namespace, is_new=True)
            unused.callback(
                self._try,
                f"delete the volume {name}",
                partial(session.call, VOLUME_DELETE, id=volume.id, **self._at),
            )
            node_id = session.call(VOLUME_GET, id=volume.id, **self._at).volume.node_id
        return node_id

    def _restarts(self) -> list[list[str]]:
        """The arguments of the `docker` commands that start the project again."""
        updates = [
            ["update", f"--restart={each.policy}", each.name]
            for each in self._containers
            if each.policy != "no"
        ]
        return updates + [["start", each.name] for each in self._containers if each.is_running]

    def _stop_containers(self, undo: ExitStack) -> None:
        commands = " && ".join(shlex.join(["docker", *each]) for each in self._restarts())
        stopping: list[Callable[[], object]] = []

        def start_again() -> None:
            if self._may_run and self._in_place:
                self._session.console.warn(
                    f"the job may still write to the host paths. When it has stopped, run: {commands}"
                )
                return
            # the engine finishes an interrupted stop, and would ignore a start until then
            for stop in stopping[-1:]:
                self._try("stop the last container", stop)
            for words in self._restarts():
                self._try(f"run docker {shlex.join(words)}", partial(docker, *words))
            self._session.console.note("The adoption has failed, so the Compose project was started again.")

        if commands:
            self._session.console.progress(
                [f"==> Stopping the containers. If this command is killed, start them with: {commands}"]
            )
            undo.callback(start_again)
        for each in reversed(self._containers):
            docker("update", "--restart=no", each.name)
            stopping.append(partial(docker, "stop", each.name, timeout_s=each.stop_s + user_engine.CALL_S))
            stopping[-1]()

    def _stop_job(self) -> None:
        """The copies stay, because the job may have accepted writes."""

        def statuses() -> set[ClientStatus]:
            return {each.client_status for each in self._session.allocations(job=job.id, **self._at)}

        def stop() -> None:
            self._may_run = True
            with suppress(NotFound):
                self._session.call(JOB_DEREGISTER, id=job.id, **self._at)
                until_s = time.monotonic() + sum(each.stop_limit_ns for each in job.task_groups) / NS_PER_S
                while left := statuses() - {ClientStatus.COMPLETE, ClientStatus.FAILED}:
                    if time.monotonic() > until_s or left == {ClientStatus.LOST}:
                        raise Conflict("its node has not confirmed that the containers have stopped")
                    time.sleep(0.25)
            self._may_run = False
            self._session.console.note(f'The job "{job.id}" is stopped now.')

        job = self._job
        self._try(f"stop the job {job.id}", stop)
        if self._copies:
            commands = "; ".join(f"encamp volume delete{self._flag} {name}" for name in self._copies)
            self._session.console.note("\n".join(self._way_back(is_restarted=True)))
            self._session.console.note(
                f"The copies stay, with what the job has written, which that script takes to Compose. To drop it for "
                f"another attempt, run: {commands}"
            )

    def _try(self, what: str, step: Callable[[], object]) -> None:
        try:
            step()
        except EncampError as error:
            self._session.console.warn(
                clean(f"{what} yourself, because that has failed here: {error.message}")
            )

    @property
    def _flag(self) -> str:
        return "" if self._job.namespace == "default" else f" -namespace {self._job.namespace}"

    def _way_back(self, *, is_restarted: bool = False) -> list[str]:
        commands = [f"encamp job stop{self._flag} -yes {shlex.quote(self._job.id)}"]
        if is_restarted:
            commands += [shlex.join(["docker", "stop", each.name]) for each in reversed(self._containers)]
        for name, sources in self._copies.items():
            commands += [
                shlex.join(["put_back", name, ".", self._originals[each], f"/{DATA}"])
                if inside == DATA
                else shlex.join(["put_back", name, inside, self._originals[each]])
                for inside, each in sources.items()
            ]
        commands += [shlex.join(["docker", *each]) for each in self._restarts()]
        script = [_PUT_BACK % self._flag] * bool(self._copies) + [" &&\n  ".join(commands)]
        originals = (
            "The originals of the copies are unchanged" if self._in_place else "The originals are unchanged"
        )
        intro = (
            f"{originals}. To go back to Compose with the current data, keep the stopped containers (no "
            "`docker compose down`), and save this. It starts them with today's images; run it on the engine's machine:"
        )
        return ["", intro, "", *(f"    {line}" for line in "\n".join(script).split("\n"))]
