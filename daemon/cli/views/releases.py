"""The images of a release. Pure."""

from collections.abc import Iterable

from daemon.cli.terminal.text import clean
from daemon.model.job import Task
from daemon.model.releases.pins import ImagePin


def images_of(tasks: Iterable[Task]) -> list[str]:
    """Each with the start of its digest or upload id, if it is pinned."""
    described = []
    for task in tasks:
        if (pin := task.image_pin) is not None:
            described.append(f"{pin.image} ({_source(pin)} {pin.short})")
        elif isinstance(task.config.get("image"), str):
            described.append(task.config["image"])
    return [clean(text) for text in dict.fromkeys(described)]


def _source(pin: ImagePin) -> str:
    if pin.digest:
        return "digest"
    return "upload" if pin.upload else "on its node, content"
