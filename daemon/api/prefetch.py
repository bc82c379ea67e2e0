"""Which nodes must get which image before a job changes, so that no container stops before it is there. Pure."""

from collections.abc import Iterator, Sequence

from msgspec.structs import replace

from daemon.api.pins import ImageHost, TaskImage
from daemon.model.errors import DeadlineExceeded, InvalidInput, NotFound, NotLeader, Unavailable
from daemon.model.job import Job
from daemon.model.releases.pins import ImagePin

#: the time for `Image.Hosts`.
HOSTS_S = 30.0
#: the errors of a node that cannot be asked. An update must stay possible without it.
AWAY = (Unavailable, NotFound, NotLeader, DeadlineExceeded)


def pins_of_revert(earlier: Job, tasks: Sequence[TaskImage]) -> Iterator[tuple[TaskImage, ImagePin]]:
    """The images of an earlier version that differ from the current ones."""
    for known in tasks:
        task = earlier.task(known.group, known.task)
        group = earlier.group(known.group)
        pin = task.image_pin if task is not None and group is not None and group.is_wanted else None
        if pin is not None and not (known.pin is not None and known.pin.is_same_image(pin)):
            yield known, replace(pin, was_running=False)


def hosts_to_fetch(known: TaskImage, pin: ImagePin) -> list[ImageHost]:
    if pin.was_running:
        return []
    # an image from the node's own engine must get encamp's tag before its name moves
    is_local = not (pin.digest or pin.upload)
    hosts = known.hosts[: known.running_hosts or int(is_local and not pin.node_id)]
    return [host for host in hosts if not pin.upload or host.arch in pin.contents]


def refusal(job: Job, known: TaskImage, problem: str) -> InvalidInput:
    outcome = "updated" if known.running_hosts else "submitted"
    return InvalidInput(
        f'the job "{job.id}" was not {outcome}, because the image of "{known.task}" is not available: {problem}'
    )
