"""Pulls one image: follows the engine's progress stream, reports progress, and gives up when there is none.

Theory: the total time and the time without any progress have separate limits. So a slow connection may take long, as
long as data arrives. When the driver closes the stream, the engine cancels the pull, too. `Progress` is pure.
"""

import asyncio
import re
from collections.abc import Callable
from typing import Any, Final, Literal

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.stream import EngineError, line_error
from plugins.driver import DriverError
from plugins.image_names import full_name, split_image
from plugins.pace import Pace

#: seconds between two progress events: people read them one by one.
REPORT_EVERY_S: Final = 10.0
_MISSING: Final = ("not found", "does not exist", "no such image", "manifest unknown", "name unknown")
#: with the containerd image store, Docker passes on the status of the registry's response, and not its words.
_DENIED: Final = (
    *("unauthorized", "no basic auth", "authentication required", "denied", "incorrect username"),
    "403 forbidden",
)
#: these count before the other words, which the page of a proxy may contain too.
_TEMPORARY: Final = re.compile(r"toomanyrequests|(http|status|code):? (429|50[234])\b")
MB: Final = 1_000_000


class Progress:
    """What is known of a running pull."""

    def __init__(self) -> None:
        self._layers: dict[str, tuple[str, int, int]] = {}
        self.error = ""
        #: by layer: the bytes that have arrived, and all of them.
        self._downloads: dict[str, tuple[int, int]] = {}
        self._pace = Pace()

    def feed(self, line: dict[str, Any]) -> bool:
        """Read one line of the stream. True when there was progress."""
        if error := line_error(line):
            self.error = error
            return True
        layer, status = line.get("id"), str(line.get("status", ""))
        if not layer or status.startswith("Pulling from"):
            return True
        sizes = line.get("progressDetail") or {}
        now = (status, int(sizes.get("current") or 0), int(sizes.get("total") or 0))
        moved = self._layers.get(layer) != now
        self._layers[layer] = now
        if status == "Downloading":
            self._downloads[layer] = now[1:]
        elif layer in self._downloads:
            self._downloads[layer] = (self._downloads[layer][1],) * 2
        return moved

    def summary(self) -> str:
        """How far it is, in one line."""
        done = sum(status in ("Pull complete", "Already exists") for status, _, _ in self._layers.values())
        loading = [(at, of) for status, at, of in self._layers.values() if status == "Downloading" and of]
        text = f"{done} of {len(self._layers)} layers"
        if loading:
            at, of = (sum(part) / MB for part in zip(*loading, strict=True))
            text += f", downloading {at:.1f} of {of:.1f} MB"
        return text

    def time_left(self, now_s: float) -> str:
        """For the downloads that have begun, to follow the summary; "": it is not known."""
        downloads = self._downloads.values()
        left_s = self._pace.seconds_left(
            sum(at for at, _ in downloads), sum(of for _, of in downloads), now_s
        )
        return f", {left_s + 1:.0f} s left" if left_s else ""


async def pull(
    engine: Engine,
    image: str,
    *,
    auth: str,
    timeout_s: float,
    activity_timeout_s: float,
    report: Callable[[str], None],
) -> None:
    """Pull an image. Raises DriverError with a message that says what to do."""
    repository, tag = split_image(image)
    progress = Progress()
    loop = asyncio.get_running_loop()
    started = reported = loop.time()
    headers = {"X-Registry-Auth": auth} if auth else {}
    try:
        async with asyncio.timeout(timeout_s) as whole, asyncio.timeout(activity_timeout_s) as idle:
            async with engine.stream(
                "POST",
                "/images/create",
                query={"fromImage": repository, "tag": tag},
                headers=headers,
                answer_timeout_s=None,
            ) as stream:
                async for line in stream.json_lines():
                    now = loop.time()
                    if progress.feed(line):
                        idle.reschedule(now + activity_timeout_s)
                    if now - reported >= REPORT_EVERY_S:
                        reported = now
                        report(
                            f"Pulling image {full_name(image)}: {progress.summary()}{progress.time_left(now)}"
                        )
    except TimeoutError as error:
        if whole.expired():
            why = f"took longer than {timeout_s:g} s (image_pull_timeout); {progress.summary()}"
        else:
            why = f"made no progress for {activity_timeout_s:g} s (pull_activity_timeout)"
        raise DriverError(f"pull of image {full_name(image)} {why}", recoverable=True) from error
    except EngineError as error:
        raise pull_error(image, error.message, has_auth=bool(auth)) from error
    if progress.error:
        raise pull_error(image, progress.error, has_auth=bool(auth))
    report(f"Pulled image {full_name(image)} in {loop.time() - started:.1f} s")


def refusal_kind(text: str) -> Literal["temporary", "denied", "missing", "other"]:
    """Engines pass on why a registry has refused only as a text."""
    low = text.lower()
    if _TEMPORARY.search(low):
        return "temporary"
    if any(word in low for word in _DENIED):
        return "denied"
    return "missing" if any(word in low for word in _MISSING) else "other"


def pull_error(image: str, text: str, *, has_auth: bool) -> DriverError:
    """The engine's refusal as an error that says what to do; only temporary reasons are recoverable."""
    kind = refusal_kind(text)
    name = full_name(image)
    if kind == "temporary":
        return DriverError(f"pull of image {name} failed for now: {text}", recoverable=True)
    if kind == "denied":
        advice = "check the auth block" if has_auth else "the registry may require an auth block"
        return DriverError(f"pull of image {name} was refused ({advice}, or `encamp registry login`): {text}")
    if kind == "missing":
        return DriverError(f"image {name} is not in its registry: {text}")
    return DriverError(f"pull of image {name} failed: {text}", recoverable=True)
