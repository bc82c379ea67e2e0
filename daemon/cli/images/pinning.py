"""Decides which image each task of a submission is pinned to, and has the nodes get it before the update.

Theory: a pin stays until the name changes, the image is built again, or a pull is asked for. A task that runs without
a pin gets that of its container. Only where none of this applies, a node looks the name up.
"""

from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress

from msgspec.structs import replace

from daemon.api import prefetch
from daemon.api.pins import IMAGE_PREPARE, ImageHost, ImageProgress, ImageWish, TaskImage
from daemon.api.prefetch import AWAY
from daemon.cli.connection.session import Session
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean
from daemon.model.base import decode
from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.job import Job, Task, TaskGroup
from daemon.model.releases.pins import ImagePin
from plugins.image_names import DEFAULT_TAG, split_image
from plugins.images import UPLOAD_SCHEME


class NoImage(Exception):
    """A node has said why it has no such image."""


class Pinner:
    """For one submission. `meanwhile` is called every second. `pulls`: take the newest image of each name."""

    def __init__(
        self, session: Session, job: Job, meanwhile: Callable[[], None] = lambda: None, *, pulls: bool = False
    ) -> None:
        self._session = session
        self._job = job
        self._pulls = pulls
        self._meanwhile = meanwhile
        #: (node, name, policy) -> what that node has found.
        self._resolved: dict[tuple[str, str, str], ImagePin] = {}
        #: (node, contents) of the images that nodes are known to have.
        self._present: set[tuple[str, str]] = set()
        self._warnings: set[str] = set()

    def pin(self, tasks: Iterable[TaskImage], built: Mapping[str, ImagePin]) -> Job:
        """`built`: by name. Raises: InvalidInput."""
        pins: dict[tuple[str, str], ImagePin | None] = {}
        # a pull moves the name on its node, and a completed migration follows the services that run its image
        for known in sorted(tasks, key=lambda known: (self._policy(known) != "always", not known.containers)):
            try:
                pin = self._choose(known, built, filter(None, pins.values()))
                if pin is not None and pin != known.pin and self._is_wanted(known):
                    self.fetch(known, pin)
            except NoImage as error:
                raise self.refusal(known, error) from None
            pins[known.group, known.task] = pin

        def pinned(group: TaskGroup, task: Task) -> Task:
            pin = pins.get((group.name, task.name), task.image_pin)
            if pin is not None and group.postgres is None:
                pin = replace(pin, postgres_major="")
            return replace(task, image_pin=pin)

        return self._job.with_tasks(pinned)

    def refusal(self, known: TaskImage, error: NoImage) -> InvalidInput:
        return prefetch.refusal(self._job, known, str(error))

    def _task(self, known: TaskImage) -> Task:
        task = self._job.task(known.group, known.task)
        assert task is not None
        return task

    def _is_wanted(self, known: TaskImage) -> bool:
        group = self._job.group(known.group)
        return group is not None and group.is_wanted

    def _policy(self, known: TaskImage) -> str:
        task = self._task(known)
        declared = task.config.get("pull_policy", "")
        if declared == "never" or not self._is_wanted(known):
            return "never"
        if self._pulls or declared == "always" or task.config.get("force_pull"):
            return "always"
        is_new = known.pin is None and not known.is_unpinned
        is_latest = task.driver == "docker" and split_image(task.pinnable_image)[1] == DEFAULT_TAG
        return "always" if is_new and is_latest and not declared else "missing"

    def _choose(
        self, known: TaskImage, built: Mapping[str, ImagePin], earlier: Iterable[ImagePin]
    ) -> ImagePin | None:
        name, policy = self._task(known).pinnable_image, self._policy(known)
        if name.startswith(UPLOAD_SCHEME) and name not in built:
            return None  # the servers look it up
        current = known.pin or self._running(known)
        if current is None and known.is_unpinned and not known.containers:
            current = _running_elsewhere(name, built.get(name), earlier)
        if name in built:
            return _successor(current, built[name])
        if current is not None and current.is_built and self._pulls:
            return current
        if current is not None and (current.upload or policy != "always"):
            return self._local_successor(known, current, policy)
        if known.containers and policy != "always":
            return None
        if not self._is_wanted(known):
            with suppress(NoImage):
                return self._resolve(known, policy)
            return None
        newest = self._resolve(known, policy)
        if newest is None:
            return current
        if known.is_unpinned and not known.containers and policy != "always":
            return replace(newest, was_running=True)  # so that a completed migration does not run again
        return _successor(current, newest)

    def _running(self, known: TaskImage) -> ImagePin | None:
        """The pin of what a task without one runs; None if that is unknown, or differs between its containers."""
        if not known.containers:
            return None
        try:
            pins = [
                self._ask(known, node_id, ImageWish(task=known.task, alloc_id=alloc_id))
                for node_id, alloc_id in known.containers
            ]
        except (NoImage, *AWAY) as error:
            self._warn(f'the image that "{known.task}" runs is unknown: {error}')
            return None
        if (pin := _common(pins)) is None:
            self._warn(
                f'the containers of "{known.task}" run different images; `job run -pull` replaces them'
            )
        return pin

    def _local_successor(self, known: TaskImage, current: ImagePin, policy: str) -> ImagePin:
        """The current pin, or with the policy `never` that of the image which has its name on the node."""
        if current.upload or not known.hosts:
            return current
        host = known.hosts[0]
        try:
            local = self._look_up(known, host, "never")
        except (NoImage, *AWAY):
            return current
        if current.is_same_image(local):
            return current
        if policy == "never":
            return local
        if current.was_running or current.node_id:
            self._warn(
                f"node {host.name} has another image named {current.image} than the job; the job keeps its own. "
                "-pull takes the registry's, and `pull_policy: never` the node's"
            )
        return current

    def _resolve(self, known: TaskImage, policy: str) -> ImagePin | None:
        """None: no node can be asked, or the nodes disagree. Raises: NoImage."""
        name = self._task(known).pinnable_image
        problem: NoImage | None = None
        why = "no node that could run it is ready"
        for host in known.hosts:
            try:
                # a registry that has refused one node would refuse the others, but they may have the image
                pin = self._look_up(known, host, "never" if problem else policy)
            except NoImage as error:
                problem = problem or error
                if known.running_hosts or policy == "always":
                    break
            except AWAY as error:
                why = error.message
            else:
                return pin if pin.digest else self._confirmed(known, pin)
        if problem is not None:
            raise problem
        if self._pulls:
            raise NoImage(why)
        if known.hosts or known.pin is not None or known.is_unpinned:
            self._warn(f"the image {name} was not pulled ahead of the update: {why}")
        return None

    def _confirmed(self, known: TaskImage, pin: ImagePin) -> ImagePin | None:
        """An image from no registry was loaded or built on each node, so the nodes may have different ones.

        Raises NoImage for that, unless the task runs already.
        """
        pins = [pin]
        for host in known.hosts[: known.running_hosts or None]:
            with suppress(NoImage, *AWAY):
                pins.append(self._look_up(known, host, "never"))
        if (common := _common(pins)) is not None:
            return common
        problem = (
            f"the nodes have different images named {pin.image}; `encamp image push {pin.image}` uploads yours, as "
            f"{UPLOAD_SCHEME}{pin.image}"
        )
        if not (known.containers or known.is_unpinned):
            raise NoImage(problem)
        self._warn(f'"{known.task}" is not pinned, because {problem}')
        return None

    def _look_up(self, known: TaskImage, host: ImageHost, policy: str) -> ImagePin:
        key = host.id, self._task(known).pinnable_image, policy
        if key not in self._resolved:
            self._resolved[key] = self._ask(known, host.id, ImageWish(task=known.task, policy=policy))
        return self._resolved[key]

    def fetch(self, known: TaskImage, pin: ImagePin) -> None:
        """Let the nodes that run the task get an image, so that no container stops before it is there.

        Raises: NoImage.
        """
        for host in prefetch.hosts_to_fetch(known, pin):
            if any((host.id, content) in self._present for content in pin.contents.values()):
                continue
            try:
                self._ask(known, host.id, ImageWish(task=known.task, pin=pin))
            except AWAY as error:
                self._warn(f"the image {pin.image} was not pulled ahead of the update: {error.message}")

    def fetch_new_name(self, known: TaskImage) -> None:
        """Like `fetch`, for a task that gets no pin, and whose image has a new name. Raises: InvalidInput."""
        if known.pin is not None or known.is_unpinned:
            return
        for host in known.hosts[: known.running_hosts]:
            try:
                self._look_up(known, host, self._policy(known))
            except NoImage as error:
                raise self.refusal(known, error) from None
            except AWAY as error:
                name = self._task(known).pinnable_image
                self._warn(f"the image {name} was not pulled ahead of the update: {error.message}")

    def _ask(self, known: TaskImage, node_id: str, wish: ImageWish) -> ImagePin:
        """Raises: NoImage, and the errors of `AWAY`."""
        session, name = self._session, self._task(known).pinnable_image
        request = {"job": self._job, "group": known.group, "node_id": node_id, "wish": wish}
        message = ""
        with (
            Meter() as meter,
            session.stream(IMAGE_PREPARE, namespace=self._job.namespace, **request) as stream,
        ):
            # the node limits the time of a pull
            while True:
                self._meanwhile()
                meter.show(message)
                try:
                    frame = stream.recv(1.0)
                except TimeoutError:
                    continue
                if frame is None:
                    raise Unavailable(f"node {node_id[:8]} has not said whether it has the image {name}")
                progress = decode(frame, ImageProgress)
                if progress.problem:
                    node = next((host.name for host in known.hosts if host.id == node_id), node_id[:8])
                    raise NoImage(f"on node {node}: {progress.problem}")
                if progress.pin is not None:
                    self._present |= {(node_id, content) for content in progress.pin.contents.values()}
                    return progress.pin
                message = clean(progress.message)

    def _warn(self, text: str) -> None:
        if text not in self._warnings:
            self._warnings.add(text)
            self._session.console.warn(clean(text))


def _running_elsewhere(name: str, built: ImagePin | None, pins: Iterable[ImagePin]) -> ImagePin | None:
    """For a completed migration: the image of a service that runs one of this name, or this content."""
    for pin in pins:
        if pin.was_running and (pin.image == name or (built is not None and pin.is_same_image(built))):
            return replace(pin, image=name, digest=pin.digest if pin.image == name else "")
    return None


def _successor(current: ImagePin | None, newest: ImagePin) -> ImagePin:
    """The same image keeps its pin, unless there is a better way to get it."""
    if current is None or not current.is_same_image(newest):
        return newest
    has_same_source = newest.digest in ("", current.digest) and newest.upload in ("", current.upload)
    if has_same_source and newest.contents.keys() <= current.contents.keys():
        return current
    return replace(newest, was_running=current.was_running)


def _common(pins: list[ImagePin]) -> ImagePin | None:
    """One pin for all of them; None if they have different images for one architecture."""
    contents: dict[str, str] = {}
    for pin in pins:
        if any(contents.setdefault(arch, content) != content for arch, content in pin.contents.items()):
            return None
    return replace(pins[0], contents=contents)
