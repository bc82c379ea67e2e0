"""All that a command does about the images of one job, in the order in which it calls it: `build`, `publish`, `pin`."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from functools import cached_property

from msgspec.structs import replace

from daemon.api.autopilot import FEATURES
from daemon.api.pins import IMAGE_HOSTS, ImageHostsResponse, TaskImage
from daemon.api.prefetch import HOSTS_S, pins_of_revert
from daemon.cli.connection.session import Session
from daemon.cli.images.pinning import NoImage, Pinner
from daemon.compose.build import Build
from daemon.model.errors import InvalidInput, PermissionDenied
from daemon.model.job import Job
from daemon.model.releases.pins import ImagePin
from plugins.image_names import named_registry
from plugins.images import UPLOAD_SCHEME
lazy from daemon.cli.images.building import Builder, Built, UserEngine
lazy from daemon.cli.images.export import Exports
lazy from daemon.cli.images.registry import is_kept, keep, push
lazy from daemon.cli.images.upload import ImageUploader

_MULTIREGION = "the images of a multiregion job cannot be pinned; name them by their digests"


class Shipment:
    """`cleanup` removes temporary tags. `meanwhile` is called every second."""

    def __init__(
        self, session: Session, job: Job, cleanup: ExitStack, meanwhile: Callable[[], None], *, pulls: bool
    ) -> None:
        self._session = session.within(job.namespace)
        self._job = job
        self._cleanup = cleanup
        self._meanwhile = meanwhile
        self._pulls = pulls
        self._unpublished: list[Built] = []
        #: by name.
        self._built: dict[str, ImagePin] = {}

    @cached_property
    def _engine(self) -> UserEngine:
        return UserEngine()

    @cached_property
    def _exports(self) -> Exports:
        return Exports(self._cleanup, lambda: self._engine.is_on_this_host)

    def build(self, builds: Sequence[Build], *, always: bool, near: Job | None = None) -> bool:
        """Returns whether each image was built now. `always`: also those that the engine has.

        `near`: the job with a constraint for the node on which it will start. Raises: Conflict, InvalidInput.
        """
        if not builds:
            return True
        if self._job.multiregion is not None:
            raise InvalidInput(_MULTIREGION)
        hosts = ask_hosts(self._session, near or self._job, "" if self._engine.problem else self._engine.id)

        def users(name: str) -> list[TaskImage]:
            tasks = ((known, self._job.task(known.group, known.task)) for known in hosts.tasks)
            return [known for known, task in tasks if task is not None and task.pinnable_image == name]

        builds = _services_first(builds, self._job)
        if self._pulls:
            builds = [build.with_newest_base() for build in builds]
        builder = Builder(self._session, self._engine, users, self._exports, self._cleanup)
        self._unpublished = builder.build(builds, always=always)
        return builder.fresh >= {build.image for build in builds}

    def take(self, pins: dict[str, ImagePin]) -> None:
        """In place of a build: images that the cluster or a registry has, by their names."""
        self._built |= pins

    def pushes(self) -> Iterator[tuple[str, bool]]:
        """The names that `publish` will push, each with whether a node has another engine than the user."""
        for built in self._unpublished:
            is_needed = any(task.has_other_engines for task in built.tasks)
            yield from ((name, is_needed) for name in filter(named_registry, built.names))

    def publish(self) -> None:
        """Push or upload what was built. Raises: EncampError."""
        with self._session.console.stopwatch.part("uploads"):
            self._publish()

    def _publish(self) -> None:
        while self._unpublished:
            built = self._unpublished[0]
            for name in filter(named_registry, built.names):
                self._built[name] = built.pin(name, digest=self._push(built, name))
            if names := [name for name in built.names if not named_registry(name)]:
                upload_id = self._upload(built, names[0])
                self._built |= {name: built.pin(name, upload=upload_id) for name in names}
            del self._unpublished[0]

    @property
    def uploaded(self) -> set[str]:
        """The names that `publish` has uploaded."""
        return {name for name, pin in self._built.items() if pin.upload}

    def _push(self, built: Built, name: str) -> str:
        """Returns the digest to pin. Two builds of the same content have different ones, so the job keeps its own."""
        image = built.variants[0]
        digest = push(self._session, name, image)
        contents = built.pin(name).contents
        pins = [task.pin for task in built.tasks if task.pin is not None and not built.is_multi_platform]
        earlier = {pin.digest for pin in pins if pin.image == name and pin.contents == contents}
        for kept in sorted(earlier - {"", digest}):
            if is_kept(name, kept):
                return kept
        keep(name, image.id, digest)
        return digest

    def _upload(self, built: Built, name: str) -> str:
        uploader = ImageUploader(self._session, self._meanwhile)
        contents = built.pin(name).contents
        for pin in (task.pin for task in built.tasks):
            # two builds of the same content differ in their configs, which have the time of the build
            if (
                pin is not None
                and pin.upload
                and pin.contents == contents
                and uploader.is_complete(pin.upload)
            ):
                return pin.upload
        return uploader.from_engine(
            built.variants, self._exports, name.removeprefix(UPLOAD_SCHEME), self._job.id
        ).id

    def pin(self, job: Job, *, is_required: bool = True) -> Job:
        """The job to submit. Its nodes have its images by then. Raises: EncampError."""
        console = self._session.console
        if job.multiregion is not None:
            if is_required or self._pulls:
                raise InvalidInput(_MULTIREGION)
            if any(task.pinnable_image for task in job.tasks):
                console.warn(f"{_MULTIREGION}. Until then, a rollback may not return to them")
            return job
        for task in job.tasks:
            if "image" in task.config and not task.pinnable_image:
                console.warn(
                    f'the image of "{task.name}" is not pinned: that needs the driver docker or podman, and a name '
                    "without ${...} or `load`"
                )
        pinner = Pinner(self._session, job, self._meanwhile, pulls=self._pulls)
        return pinner.pin(ask_hosts(self._session, job).tasks, self._readable_pins())

    def fetch_for_routes(self, job: Job) -> None:
        """For a job without pins: requests wait while a route's only instance is replaced, but not for a pull too."""
        alone = {
            (group.name, task.name)
            for group in job.task_groups
            if group.routed and group.count == 1
            for task in group.tasks
            if task.pinnable_image and not task.pinnable_image.startswith(UPLOAD_SCHEME)
        }
        if not alone:
            return
        try:
            tasks = ask_hosts(self._session, job).tasks
        except PermissionDenied:
            return  # the submission says what the token lacks
        pinner = Pinner(self._session, job, self._meanwhile)
        for known in tasks:
            if (known.group, known.task) in alone:
                pinner.fetch_new_name(known)

    def _readable_pins(self) -> dict[str, ImagePin]:
        """A node of 0.6 would lose the containers of a group with a field that it does not know."""
        has_bases = any(pin.bases for pin in self._built.values())
        if has_bases and self._session.call(FEATURES).common_level < ImagePin.newer["bases"]:
            return {name: replace(pin, bases={}) for name, pin in self._built.items()}
        return self._built


def ask_hosts(session: Session, job: Job, engine: str = "") -> ImageHostsResponse:
    return session.call(IMAGE_HOSTS, job=job, engine=engine, namespace=job.namespace, timeout_s=HOSTS_S)


def fetch_for_revert(session: Session, earlier: Job) -> None:
    """Let the job's nodes get the images of an earlier version, before anything stops. Raises: InvalidInput."""
    try:
        tasks = ask_hosts(session, earlier).tasks if earlier.has_pins else ()
    except PermissionDenied:
        return  # a token may have revert-job alone
    pinner = Pinner(session, earlier)
    for known, pin in pins_of_revert(earlier, tasks):
        try:
            pinner.fetch(known, pin)
        except NoImage as error:
            raise pinner.refusal(known, error) from None


def _services_first(builds: Sequence[Build], job: Job) -> list[Build]:
    """An image is known by the first of its names, which should not be a migration's. Other images keep their order."""
    of_services = {task.pinnable_image for group in job.task_groups if not group.once for task in group.tasks}
    recipes = [build.recipe for build in builds]
    return sorted(builds, key=lambda build: (recipes.index(build.recipe), build.image not in of_services))
