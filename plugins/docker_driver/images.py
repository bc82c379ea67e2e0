"""The images of a node: finds or pulls them, counts their users, and removes unused ones that this driver has pulled.

Theory: several requests for one image share one pull, which is cancelled when the last of them is. The driver removes
only images that it has pulled itself, or loaded from a job's file. It does so after a delay without a user, so that a
restart does not pull again. An image that the operator has loaded by hand stays. A small file keeps the list of the
driver's images across restarts of the agent.
"""

import asyncio
import logging
from collections.abc import Awaitable, Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Any, Final

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.kept import KeptImages, read_record, write_record
from plugins.docker_driver.pull import pull
from plugins.docker_driver.stream import EngineDown, EngineError
from plugins.driver import DriverError
from plugins.image_names import DEFAULT_TAG, full_name, split_image
from plugins.images import Report

#: shortest pause before a removal is tried again after the engine was down.
RETRY_S: Final = 60.0
#: how long a pull may make no progress if the local image would do.
_FALL_BACK_S: Final = 15.0


class _Pull:
    """One running pull, and the callbacks of all tasks that wait for it."""

    def __init__(self) -> None:
        self.reports: list[Report] = []
        self.aio_task: asyncio.Task[None] | None = None

    def report(self, message: str) -> None:
        """Report to all tasks that wait."""
        for report in list(self.reports):
            report(message)


class Images:
    """Owned by the driver, on its loop."""

    def __init__(
        self, engine: Engine, record: Path, kept: KeptImages, *, delay_s: float, logger: logging.Logger
    ) -> None:
        self.engine = engine
        self._kept = kept
        self.delay_s = delay_s
        self.logger = logger
        self._record = record
        self._pulls: dict[tuple[str, str], _Pull] = {}
        #: image id -> ids of the tasks that use it.
        self._users: dict[str, set[str]] = {}
        #: image id -> names under which this driver has pulled or loaded it.
        self._pulled = read_record(record, dict[str, list[str]], "pulled", logger)
        #: image id -> the restricted namespaces that have pulled it, and so have shown that they may read it.
        self._readers_record = record.with_suffix(".readers")
        self._readers = read_record(self._readers_record, dict[str, list[str]], "pulled", logger)
        self._removals: dict[str, asyncio.TimerHandle] = {}
        self._removing: dict[str, asyncio.Task[None]] = {}

    @property
    def used_ids(self) -> Collection[str]:
        return self._users.keys()

    async def inspect(self, name: str) -> dict[str, Any] | None:
        """The engine's description of a local image; None when it is not there."""
        try:
            return dict(await self.engine.call(lambda client: client.inspect_image(name)))
        except EngineError as error:
            if error.status == 404:
                return None
            raise

    async def local_id(self, name: str) -> str:
        """The id of a local image; empty when it is not there."""
        return str((await self.inspect(name) or {}).get("Id", ""))

    def is_foreign(self, inspected: Mapping[str, Any], namespace: str, *, restricted: bool) -> bool:
        """Whether the namespace must pull this local image, to show that it may read it."""
        if restricted:
            return namespace not in self._readers.get(inspected.get("Id", ""), ())
        return self._kept.is_upload_of_others(inspected, namespace)

    async def digests(self, image_id: str) -> tuple[str, ...]:
        """Unlike the id, those of a multi-platform image are the same on all processors."""
        found = await self.engine.call(lambda client: client.inspect_image(image_id))
        return tuple(sorted({name.partition("@")[2] for name in found.get("RepoDigests") or ()}))

    async def tag(self, image_id: str, repository: str, tag: str) -> None:
        """Give a pulled image a name, which is removed with it."""
        await self.engine.call(lambda client: client.tag(image_id, repository, tag))
        self._remember(image_id, f"{repository}:{tag}")

    async def ensure(
        self,
        name: str,
        *,
        user: str,
        force: bool,
        auth: Callable[[], Awaitable[str]],
        is_loaded: bool = False,
        may_pull: bool = True,
        may_fall_back: bool = False,
        namespace: str = "",
        restricted: bool = False,
        timeout_s: float,
        activity_timeout_s: float,
        report: Report,
    ) -> str:
        """The id of the image, pulled if necessary, and held for the task `user`. Raises DriverError.

        A local image is used as it is, unless its tag is `latest` (or missing) or a pull is forced. An image that was
        just loaded from a file (`is_loaded`) is always used. `auth` finds the credentials; it is called only for a
        pull. For a `restricted` namespace, a local image counts only if that namespace has pulled it.
        `may_fall_back`: a local image is also used if the registry has a temporary error.
        """
        inspected = await self.inspect(name) or {}
        found = str(inspected.get("Id", ""))
        is_foreign = self.is_foreign(inspected, namespace, restricted=restricted)
        wants_newest = force or split_image(name)[1] == DEFAULT_TAG
        if not found or is_foreign or (wants_newest and not is_loaded):
            if not may_pull:
                whose = " for this restricted namespace" if restricted else ""
                raise DriverError(
                    f"the node has no image {full_name(name)}{whose}, and pull_policy is never; load the image "
                    "there, or change the policy"
                )
            if may_fall_back and found and not is_foreign:
                activity_timeout_s = min(activity_timeout_s, _FALL_BACK_S)
            try:
                await self._pull_once(name, await auth(), timeout_s, activity_timeout_s, report)
            except DriverError as error:
                if not found or is_foreign:
                    raise
                if not (may_fall_back and error.recoverable):
                    raise DriverError(
                        f"{error.message}. {_use_local(force)}", recoverable=error.recoverable
                    ) from error
                report(f"Using the image that is on this node, because the {error.message}")
            before, found = found, await self.local_id(name)
            if not found:
                raise EngineError(
                    f"image {full_name(name)} is missing after it was pulled", status=404, recoverable=True
                )
            if found != before:
                self._remember(found, full_name(name))
            if restricted and namespace not in self._readers.setdefault(found, []):
                self._readers[found].append(namespace)
                write_record(self._readers_record, self._readers, self.logger)
        self.hold(found, user)
        return found

    async def _pull_once(
        self, name: str, auth: str, timeout_s: float, activity_timeout_s: float, report: Report
    ) -> None:
        """Join the running pull of this image, or start one. If all waiting tasks are cancelled, so is the pull."""
        key = (full_name(name), auth)
        running = self._pulls.get(key)
        if running is None:
            running = self._pulls[key] = _Pull()
            running.aio_task = asyncio.create_task(
                pull(
                    self.engine,
                    name,
                    auth=auth,
                    timeout_s=timeout_s,
                    activity_timeout_s=activity_timeout_s,
                    report=running.report,
                ),
                name=f"docker pull {name}",
            )
        assert running.aio_task is not None
        running.reports.append(report)
        report(f"Downloading image {full_name(name)}")
        try:
            await asyncio.shield(running.aio_task)
        finally:
            running.reports.remove(report)
            if not running.reports and self._pulls.get(key) is running:
                del self._pulls[key]
                running.aio_task.cancel()
                await asyncio.wait([running.aio_task])

    def hold(self, image_id: str, user: str) -> None:
        """Keep an image while a task uses it."""
        self._users.setdefault(image_id, set()).add(user)
        timer = self._removals.pop(image_id, None)
        if timer is not None:
            timer.cancel()

    def release(self, image_id: str, user: str, least_s: float = 0.0) -> None:
        """A task has ended. The image is removed after the delay, unless another task uses it by then."""
        users = self._users.get(image_id)
        if users is not None:
            users.discard(user)
            if not users:
                del self._users[image_id]
                self._schedule(image_id, max(self.delay_s, least_s))

    def schedule_unused(self) -> None:
        """After a restart: remove images that were pulled before, unless a task uses them in time."""
        for image_id in self._pulled:
            if image_id not in self._users:
                self._schedule(image_id, self.delay_s)

    def _schedule(self, image_id: str, delay_s: float) -> None:
        if image_id not in self._pulled or self.delay_s < 0:
            return
        timer = self._removals.pop(image_id, None)
        if timer is not None:
            timer.cancel()
        loop = asyncio.get_running_loop()
        self._removals[image_id] = loop.call_later(delay_s, self._begin_removal, image_id)

    def _begin_removal(self, image_id: str) -> None:
        self._removals.pop(image_id, None)
        if image_id in self._users or image_id in self._removing:
            return
        aio_task = asyncio.create_task(self._remove(image_id), name=f"docker image removal {image_id[:19]}")
        self._removing[image_id] = aio_task
        aio_task.add_done_callback(lambda _: self._removing.pop(image_id, None))

    async def _remove(self, image_id: str) -> None:
        # names first: if somebody else has given the image another name, it stays
        for name in [*self._pulled.get(image_id, []), image_id]:
            try:
                if not await self._is_ours(name, image_id):
                    continue
                await self.engine.call(lambda client, name=name: client.remove_image(name))  # type: ignore[misc]
            except EngineDown:
                self._schedule(image_id, max(self.delay_s, RETRY_S))
                return
            except EngineError as error:
                if error.status == 409:
                    self.logger.info("image %s is in use outside of encamp and stays", name)
                elif error.status != 404:
                    self.logger.warning("cannot remove image %s: %s", name, error)
            else:
                self.logger.info("removed image %s, unused for %g s", name, self.delay_s)
        if image_id not in self._users:
            self._pulled.pop(image_id, None)
            write_record(self._record, self._pulled, self.logger)
            if self._readers.pop(image_id, None):
                write_record(self._readers_record, self._readers, self.logger)

    async def _is_ours(self, name: str, image_id: str) -> bool:
        """True when the name still means this image. For its id: true when the image has no other name."""
        found = await self.engine.call(lambda client: client.inspect_image(name))
        return bool(found["Id"] == image_id and (name != image_id or not found.get("RepoTags")))

    async def known(self) -> set[tuple[str, str]]:
        """(id, name) of all local images; the id of each image is also one of its names."""
        listed = await self.engine.call(lambda client: client.images())
        return {(found["Id"], name) for found in listed for name in [found["Id"], *(found["RepoTags"] or [])]}

    async def loaded(self, names: Iterable[str], before: set[tuple[str, str]]) -> None:
        """Note images that were loaded from a file. Those that did not exist `before` are removed when unused."""
        for name in names:
            image_id = await self.local_id(name)
            if image_id and (image_id, name) not in before:
                self._remember(image_id, name)

    def _remember(self, image_id: str, name: str) -> None:
        names = self._pulled.setdefault(image_id, [])
        if name not in names:
            names.append(name)
        write_record(self._record, self._pulled, self.logger)

    async def close(self) -> None:
        """Cancel pulls, timers and removals."""
        for timer in self._removals.values():
            timer.cancel()
        self._removals.clear()
        running = [entry.aio_task for entry in self._pulls.values() if entry.aio_task is not None]
        running += list(self._removing.values())
        for aio_task in running:
            aio_task.cancel()
        if running:
            await asyncio.wait(running)


def _use_local(force: bool) -> str:
    """What to do when a local image exists but is not used."""
    way = "without force_pull or pull_policy always" if force else f"with a tag other than {DEFAULT_TAG}"
    return f"The image is on this node: {way} it would be used as it is"
