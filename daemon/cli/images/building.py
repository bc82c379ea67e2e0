"""Builds the images of a job with the user's engine, each once, and makes them available to the job's nodes.

Theory: each build gets a random tag besides its names. So another build on the same engine cannot change what is
shipped. An image whose name spells out a registry is pushed there. Any other is uploaded. Neither may have one of the
project's env files: only what was built shows whether it has. Leaving the file out would spoil a build that reads it.
"""

import json
import os
import secrets
import socket
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, NamedTuple

from daemon.api.pins import TaskImage
from daemon.cli.compose.user_engine import TRANSFER_S, docker, inspect, run_visibly
from daemon.cli.connection.session import Session
from daemon.cli.images.base_image import Base, base_of
from daemon.cli.images.dockerfile import own_layers_max
from daemon.cli.images.export import Exports, LocalImage, history_of
from daemon.cli.images.leaks import EnvFiles, refusal
from daemon.cli.images.recipe_files import dockerfile_of, ignore_file_of
from daemon.cli.images.registry import is_in_registry, remove_tag
from daemon.cli.terminal.text import clean
from daemon.compose.build import Build
from daemon.compose.forms import is_remote
from daemon.folders.env_files import env_files_below
from daemon.model.errors import Conflict
from daemon.model.releases.pins import ImagePin
from plugins.docker_driver.content import layers_of
from plugins.docker_driver.facts import engine_id
from plugins.docker_driver.kept import HOST
from plugins.fingerprint.cpu import ARCHES
from plugins.image_names import named_registry
from plugins.images import UPLOAD_SCHEME


class UserEngine:
    """What `docker info` says. Its properties raise Conflict."""

    @cached_property
    def _info(self) -> dict[str, Any]:
        info = dict(json.loads(docker("info", "--format", "{{json .}}")))
        if errors := info.get("ServerErrors"):
            raise Conflict(clean(f"`docker info` failed: {errors[0]}"))
        return info

    @cached_property
    def problem(self) -> str:
        """Why it cannot be used, or ""."""
        try:
            return "" if self._info else "`docker info` has printed nothing"
        except Conflict as error:
            return error.message

    @property
    def id(self) -> str:
        return engine_id(self._info)

    @property
    def arch(self) -> str:
        machine = str(self._info.get("Architecture", ""))
        return ARCHES.get(machine, machine)

    @property
    def is_on_this_host(self) -> bool:
        return bool(self._info.get("Name") == socket.gethostname())

    @cached_property
    def has_buildx(self) -> bool:
        if os.environ.get("DOCKER_BUILDKIT", "").lower() in ("0", "false"):
            return False
        plugins = (self._info.get("ClientInfo") or {}).get("Plugins") or ()
        return any(plugin.get("Name") == "buildx" and not plugin.get("Err") for plugin in plugins)

    def run_build(self, build: Build, tags: Sequence[str], platform: str) -> bool:
        """As in Compose, with the builder that the user has chosen. Returns whether it has succeeded."""
        command = ["buildx", "build", "--load"] if self.has_buildx else ["build"]
        environment = build.environment
        if build.has_local_base:
            # only the engine's own builder sees its images
            command, environment = ["build"], environment | {"BUILDX_BUILDER": ""}
        words = [*command, *build.command(tags, platform)]
        return run_visibly(words, stdin=build.inline, environment=environment)


@dataclass
class Built:
    """One image of the user's engine, under all the names by which the job knows it."""

    names: list[str]
    #: one for each architecture.
    variants: list[LocalImage]
    tasks: list[TaskImage]
    #: it has further architectures than its variant, which go to a registry with it.
    is_multi_platform: bool = False
    #: as in `ImagePin`. An image of an earlier build has none, since its Dockerfile may have changed.
    bases: dict[str, str] = field(default_factory=dict)

    def pin(self, name: str, *, digest: str = "", upload: str = "") -> ImagePin:
        return ImagePin(
            image=name,
            contents={image.facts.arch: image.facts.content for image in self.variants},
            volumes=tuple(sorted({path for image in self.variants for path in image.facts.volumes})),
            digest=digest,
            upload=upload,
            is_built=True,
            bases=self.bases,
            postgres_major=self.variants[0].facts.postgres_major,
        )


class Builder:
    """`cleanup` removes its tags. `users`: the tasks that have an image of a name."""

    def __init__(
        self,
        session: Session,
        engine: UserEngine,
        users: Callable[[str], list[TaskImage]],
        exports: Exports,
        cleanup: ExitStack,
    ) -> None:
        self._exports = exports
        self._console = session.console
        self._engine = engine
        self._users = users
        self._cleanup = cleanup
        #: the names that `build` has built, and not only found.
        self.fresh: set[str] = set()

    def build(self, builds: Sequence[Build], *, always: bool) -> list[Built]:
        """The images to ship. Those that are left out keep their pins, or are pulled. Raises: EncampError."""
        alike: dict[object, list[Build]] = {}
        built = []
        for build in builds:
            if always or build.is_always or self._is_missing(build):
                alike.setdefault(build.recipe, []).append(build)
            elif self._ships_existing(build):
                image, history, _ = _describe(self._hold(build.tag))
                self._architectures([build], self._users(build.image), [image.facts.arch])
                self._refuse_leaks(build, image, history, is_fresh=False)
                built.append(
                    Built([build.image], [image], self._users(build.image), len(build.platforms) > 1)
                )
        if alike and self._engine.problem:
            image_name = next(iter(alike.values()))[0].image
            raise Conflict(f"the image {image_name} cannot be built: {self._engine.problem}")
        plans = [(same, self._tasks(same)) for same in alike.values()]
        # all are checked before the first one takes its time
        platforms = [self._platforms(same, tasks) for same, tasks in plans]
        for (same, tasks), wanted in zip(plans, platforms, strict=True):
            results = [self._build_without_leaks(same, platform) for platform in wanted]
            variants = [result.image for result in results]
            bases = {result.image.facts.arch: result.base for result in results if result.base}
            self.fresh |= {build.image for build in same}
            names = [*dict.fromkeys(build.image for build in same)]
            built.append(Built(names, variants, tasks, len(same[0].platforms) > 1, bases))
        return _merged(built)

    def _tasks(self, builds: list[Build]) -> list[TaskImage]:
        return [task for name in dict.fromkeys(build.image for build in builds) for task in self._users(name)]

    def _is_missing(self, build: Build) -> bool:
        """As in Compose, an image is built if the engine lacks it and cannot pull it."""
        if self._engine.problem:
            if all(task.pin is not None for task in self._users(build.image)) or build.tries_pull:
                self._console.note(f"The image {build.image} is not built: {self._engine.problem}")
                return False
            return True
        if _inspected(build.tag) is not None:
            return False
        if not build.tries_pull:
            return True
        with suppress(Conflict), self._console.patience(clean(f"the image {build.image}")):
            docker("pull", "--", build.tag, timeout_s=TRANSFER_S)
            return False
        return True

    def _ships_existing(self, build: Build) -> bool:
        """Whether the job is to run the image that the engine has from an earlier build."""
        if self._engine.problem:
            return False
        tasks = self._users(build.image)
        is_deployed = all(task.pin is not None or task.is_unpinned for task in tasks)
        if is_deployed:
            self._console.note(
                clean(
                    f"The image {build.image} is not built again; `-build` or `encamp deploy` ships your changes."
                )
            )
        if named_registry(build.image):
            return not is_in_registry(build.tag, _inspected(build.tag) or {})
        # on another machine, it may be older than what a colleague has deployed
        return not is_deployed or all(task.shares_engine for task in tasks)

    def _platforms(self, builds: list[Build], tasks: list[TaskImage]) -> list[str]:
        """The value of `--platform` for each run of `docker build`. Raises: Conflict."""
        declared = {_arch_of(platform): platform for platform in builds[0].platforms if "/" in platform}
        if declared:
            needed = self._architectures(builds, tasks, list(declared))
            is_pushed = any(named_registry(build.image) for build in builds)
            return [",".join(builds[0].platforms)] if is_pushed else [declared[arch] for arch in needed]
        running = [host.arch for task in tasks for host in task.hosts[: task.running_hosts]]
        possible = [arch for task in tasks for arch in task.architectures]
        own = [self._engine.arch] if self._engine.arch in possible or not possible else []
        chosen = dict.fromkeys(running or own or possible[:1])
        return ["" if arch == self._engine.arch else f"linux/{arch}" for arch in chosen]

    def _architectures(self, builds: list[Build], tasks: list[TaskImage], offered: list[str]) -> list[str]:
        """The offered architectures that the job's nodes have. Raises: Conflict."""
        possible = dict.fromkeys(arch for task in tasks for arch in task.architectures)
        usable = [arch for arch in offered if arch in possible or not possible]
        if not usable and not all(task.shares_engine for task in tasks):
            raise Conflict(
                f"the image {builds[0].image} is for {' and '.join(offered)}, but the job's nodes have "
                f"{' and '.join(possible)}; build it for them, with `encamp deploy` and no other `platform` or "
                "`build.platforms` in the file"
            )
        return usable or offered

    def _build_without_leaks(self, builds: list[Build], platform: str) -> _Description:
        result = self._build(builds, platform)
        self._refuse_leaks(builds[0], result.image, result.history)
        return result

    def _refuse_leaks(
        self, build: Build, image: LocalImage, history: list[str], *, is_fresh: bool = True
    ) -> None:
        """Raises: InvalidInput, Conflict, BadArchive."""
        context = build.project_folder if is_remote(build.context) else build.context
        paths = [*build.env_files, *env_files_below(build.project_folder)]
        dockerfile = dockerfile_of(build)
        env_files = EnvFiles(
            context, paths, "\n".join([dockerfile, *history]), is_fresh=is_fresh, secrets=build.secret_files
        )
        layers = env_files.unread(image.layers[::-1][: own_layers_max(dockerfile, history)])
        if not layers:
            return
        with self._console.patience(clean(f"your engine to export {build.image}")):
            leaks = env_files.search(self._exports.of(image, layers), layers)
        if leaks:
            raise refusal(build.image, leaks, ignore_file_of(build))

    def _build(self, builds: list[Build], platform: str) -> _Description:
        build = builds[0]
        held = self._new_tag()
        tags = [*dict.fromkeys(same.tag for same in builds), held]
        about = f"the image {build.image}" + (f" for {platform}" if platform else "")
        others = dict.fromkeys(same.image for same in builds if same.image != build.image)
        also = f" (also {', '.join(others)})" if others else ""
        self._console.progress([clean(f"==> Building {about}{also}")])
        if not self._engine.run_build(build, tags, platform):
            advice = (
                "; your engine may need emulation for that platform" if self._is_foreign(platform) else ""
            )
            raise Conflict(f"`docker build` failed for {about}; the job was not submitted{advice}")
        result = _describe(held, base_of(dockerfile_of(build), build.options))
        arch = result.image.facts.arch
        if self._is_foreign(platform) and "," not in platform and _arch_of(platform) != arch:
            raise Conflict(
                f"your engine has built {about} as {arch}; build it with BuildKit and emulation, or on "
                "a machine of that architecture"
            )
        return result

    def _is_foreign(self, platform: str) -> bool:
        return "/" in platform and _arch_of(platform) != self._engine.arch

    def _hold(self, name: str) -> str:
        held = self._new_tag()
        docker("tag", name, held)
        return held

    def _new_tag(self) -> str:
        tag = f"{HOST}/build:{secrets.token_hex(8)}"
        self._cleanup.callback(remove_tag, tag)
        return tag


def _arch_of(platform: str) -> str:
    machine = platform.split("/")[1]
    return ARCHES.get(machine, machine)


class _Description(NamedTuple):
    image: LocalImage
    history: list[str]
    #: the identity of the image that it is built on; "": unknown.
    base: str


def _describe(name: str, base: Base | None = None) -> _Description:
    """The questions are asked at once, because `docker` takes a tenth of a second to start. Raises: Conflict."""
    with ThreadPoolExecutor(2) as threads:
        asked_image = threads.submit(LocalImage.named, name)
        asked_history = threads.submit(history_of, name)
        in_engine = layers_of(_inspected(base.name) or {}) if base else []
    image = asked_image.result()
    return _Description(image, asked_history.result(), base.identity(image.layers, in_engine) if base else "")


def _merged(built: list[Built]) -> list[Built]:
    """Different recipes, and names of earlier builds, may have the same result."""
    by_content: dict[tuple[str, ...], Built] = {}
    for image in built:
        first = by_content.setdefault(tuple(variant.facts.content for variant in image.variants), image)
        if first is not image:
            first.names += [name for name in image.names if name not in first.names]
            first.tasks += image.tasks
            first.is_multi_platform |= image.is_multi_platform
    return list(by_content.values())


def _inspected(name: str) -> dict[str, Any] | None:
    with suppress(Conflict):
        return inspect("image", name.removeprefix(UPLOAD_SCHEME))[0]
    return None
