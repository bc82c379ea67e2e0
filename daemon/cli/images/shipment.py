"""All that a command does about the images of one job, in the order in which it calls it: `build`, `publish`, `pin`."""

from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cached_property

from msgspec.structs import replace

from daemon.api.pins import IMAGE_HOSTS, ImageHostsResponse, TaskImage
from daemon.api.prefetch import HOSTS_S, pins_of_revert
from daemon.cli.images.pinning import NoImage, Pinner, PinRules
from daemon.cli.session import Session
from daemon.compose.build import Build, registry_of
from daemon.model.editions import RELEASES_EDITION, edition_of
from daemon.model.errors import InvalidInput, PermissionDenied, Unavailable
from daemon.model.job import Job
from daemon.model.pins import ImagePin
from plugins.images import UPLOAD_SCHEME
lazy from daemon.cli.compose.local_engine import provide_images
lazy from daemon.cli.compose.updates import pull_first, with_migration_basis
lazy from daemon.cli.images.building import Builder, Built, UserEngine, push, push_lasting_tag
lazy from daemon.cli.images.upload import ImageUploader
lazy from daemon.compose.storage import Needs


@dataclass(frozen=True, kw_only=True)
class ImageOptions:
    #: build even what the user's engine has.
    builds: bool = False
    pulls: bool = False
    #: for `encamp deploy`: ship all that is built, and change no other image unless the file asks for it.
    is_deploy: bool = False


class Shipment:
    """`needs`: of a Compose project. `builds`: of a job file. Leaving the block removes temporary tags."""

    def __init__(
        self,
        session: Session,
        job: Job,
        needs: Needs | None,
        options: ImageOptions,
        builds: Sequence[Build] = (),
    ) -> None:
        self._session = session.within(job.namespace)
        self._job = job
        self._needs = needs
        self._options = options
        builds = _services_first(needs.builds if needs is not None else builds, job)
        self._builds = [build.with_newest_base() for build in builds] if options.pulls else builds
        self._cleanup = ExitStack()
        self._unpublished: list[Built] = []
        #: by name.
        self._built: dict[str, ImagePin] = {}
        #: without pins: the images that have changed, and whether each was pushed.
        self._changed: dict[str, bool] = {}

    def __enter__(self) -> Shipment:
        return self

    def __exit__(self, *about: object) -> None:
        self._cleanup.close()

    @cached_property
    def _engine(self) -> UserEngine:
        return UserEngine()

    def build(self, *, near: Job | None = None) -> None:
        """`near`: the job with a constraint for the node on which it will start. Raises: Conflict."""
        if not self._builds:
            return
        hosts = ask_hosts(self._session, near or self._job, "" if self._engine.problem else self._engine.id)
        if not hosts.can_pin:
            self._build_without_pins(is_local=near is not None)
            return

        def users(name: str) -> list[TaskImage]:
            tasks = ((known, self._job.task(known.group, known.task)) for known in hosts.tasks)
            return [known for known, task in tasks if task is not None and task.pinnable_image == name]

        builder = Builder(self._session, self._engine, users, self._cleanup)
        self._unpublished = builder.build(self._builds, always=self._options.builds)

    def _build_without_pins(self, *, is_local: bool) -> None:
        if self._needs is None:
            raise self._no_pins()
        self._changed = provide_images(
            self._session, self._job, self._needs, always=self._options.builds, is_local=is_local
        )

    def publish(self, meanwhile: Callable[[], None] = lambda: None) -> None:
        """Push or upload what was built. Raises: EncampError."""
        while self._unpublished:
            built = self._unpublished[0]
            is_shipped = self._options.is_deploy or edition_of(self._job) >= RELEASES_EDITION
            for name in filter(registry_of, built.names):
                is_pushed = is_shipped or any(task.has_other_engines for task in built.tasks)
                digest = push(self._session, name, built.variants[0]) if is_pushed else ""
                if is_shipped:
                    push_lasting_tag(self._session, name, built.variants[0])
                self._built[name] = built.pin(name, digest=digest)
            if names := [name for name in built.names if not registry_of(name)]:
                is_uploaded = is_shipped or any(map(_needs_upload, built.tasks)) or UPLOAD_SCHEME in names[0]
                upload_id = self._upload(built, names[0], meanwhile) if is_uploaded else ""
                self._built |= {name: built.pin(name, upload=upload_id) for name in names}
            del self._unpublished[0]

    def _upload(self, built: Built, name: str, meanwhile: Callable[[], None]) -> str:
        uploader = ImageUploader(self._session, meanwhile)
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
        upload = uploader.from_engine(
            built.variants,
            name.removeprefix(UPLOAD_SCHEME),
            self._job.id,
            is_on_this_host=self._engine.is_on_this_host,
        )
        return upload.id

    def pin(self, meanwhile: Callable[[], None] = lambda: None, *, near: Job | None = None) -> Job:
        """The job to submit. Its nodes have its images by then. Raises: EncampError."""
        self.publish(meanwhile)
        options, needs = self._options, self._needs
        job = self._free_uploaded_groups(near or self._job)
        hosts = ask_hosts(self._session, job)
        if not hosts.can_pin:
            return self._without_pins(meanwhile)
        rules = PinRules(
            pulls=options.pulls,
            follows_local_tags=needs is not None and not options.is_deploy,
            is_strict=needs is None or options.is_deploy or options.pulls,
        )
        pinned = Pinner(self._session, job, rules, meanwhile).pin(hosts.tasks, self._built)
        pinned = replace(pinned, constraints=self._job.constraints)
        if needs is None:
            self._warn_of_unpinnable()
            return pinned
        return with_migration_basis(self._session, pinned, needs.deployed_job)

    def _free_uploaded_groups(self, job: Job) -> Job:
        """A group was bound to its node only because no other one could get its image."""
        bound = self._needs.bound_by_image if self._needs is not None else {}
        uploaded = {name for name, pin in self._built.items() if pin.upload}
        groups = (
            replace(group, sticky_node=False)
            if group.name in bound and bound[group.name] <= uploaded
            else group
            for group in job.task_groups
        )
        return replace(job, task_groups=tuple(groups))

    def _without_pins(self, meanwhile: Callable[[], None]) -> Job:
        if self._options.pulls or self._built or (self._needs is None and not self._options.is_deploy):
            raise self._no_pins()
        if self._options.is_deploy and any(task.pinnable_image for task in self._job.tasks):
            self._session.console.warn(f"{self._no_pins()}. Until then, a rollback may not return to them")
        return (
            self._job
            if self._needs is None
            else pull_first(self._session, self._job, meanwhile, self._changed)
        )

    def _no_pins(self) -> InvalidInput:
        if self._job.multiregion is not None:
            return InvalidInput(
                "the images of a multiregion job cannot be pinned; name them by their digests"
            )
        return InvalidInput(
            "images can be pinned and uploaded only when the servers and the job's nodes are upgraded; "
            "`encamp cluster status` shows their versions"
        )

    def _warn_of_unpinnable(self) -> None:
        for task in self._job.tasks:
            if "image" in task.config and not task.pinnable_image:
                self._session.console.warn(
                    f'the image of "{task.name}" is not pinned: that needs the driver docker or podman, and a name '
                    "without ${...} or `load`"
                )


def ask_hosts(session: Session, job: Job, engine: str = "") -> ImageHostsResponse:
    """Servers that are too old cannot pin."""
    try:
        return session.call(IMAGE_HOSTS, job=job, engine=engine, namespace=job.namespace, timeout_s=HOSTS_S)
    except Unavailable as error:
        if not error.details.get("too_old"):
            raise
    return ImageHostsResponse()


def fetch_for_revert(session: Session, earlier: Job) -> None:
    """Let the job's nodes get the images of an earlier version, before anything stops. Raises: InvalidInput."""
    try:
        tasks = ask_hosts(session, earlier).tasks if earlier.has_pins else ()
    except PermissionDenied:
        return  # a token may have revert-job alone
    pinner = Pinner(session, earlier, PinRules())
    for known, pin in pins_of_revert(earlier, tasks):
        try:
            pinner.fetch(known, pin)
        except NoImage as error:
            raise pinner.refusal(known, error) from None


def _needs_upload(task: TaskImage) -> bool:
    """A job whose image has been uploaded may move, so it relies on uploads from then on."""
    return not task.shares_engine or (task.pin is not None and bool(task.pin.upload))


def _services_first(builds: Sequence[Build], job: Job) -> list[Build]:
    """An image is known by the first of its names, which should not be a migration's. Other images keep their order."""
    of_services = {task.pinnable_image for group in job.task_groups if not group.once for task in group.tasks}
    recipes = [build.recipe for build in builds]
    return sorted(builds, key=lambda build: (recipes.index(build.recipe), build.image not in of_services))
