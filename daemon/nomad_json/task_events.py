"""The shape of a task's event. Pure.

Theory: Nomad repeats what an event says in a key for each type of event, and always sends all these keys. Clients
with strict models drop a whole response that lacks one.
"""

from typing import Any

from daemon.model.tasks import EventType, TaskEvent
from daemon.nomad_json.shapes import shape

_TEXTS = (
    "DownloadError DriverError DriverMessage FailedSibling GenericSource KillError KillReason RestartReason "
    "SetupError TaskSignal TaskSignalReason ValidationError VaultError"
)
_NUMBERS = ("DiskLimit", "KillTimeout", "StartDelay")
#: type -> the key that has its message.
_MESSAGE_KEYS = {
    EventType.FAILED_DOWNLOAD: "DownloadError",
    EventType.DRIVER_FAILURE: "DriverError",
    EventType.DRIVER: "DriverMessage",
    EventType.KILLING: "KillReason",
    EventType.RESTARTING: "RestartReason",
    EventType.NOT_RESTARTING: "RestartReason",
    EventType.RESTART_SIGNALED: "RestartReason",
    EventType.SETUP_FAILURE: "SetupError",
    EventType.SIGNALING: "TaskSignalReason",
    EventType.FAILED_VALIDATION: "ValidationError",
}
#: type -> one of its details, and the key that has it.
_DETAIL_KEYS = {
    EventType.SIBLING_FAILED: ("failed_sibling", "FailedSibling"),
    EventType.KILLING: ("kill_timeout", "KillTimeout"),
    EventType.RESTARTING: ("start_delay", "StartDelay"),
    EventType.SIGNALING: ("task_signal", "TaskSignal"),
}


def _finish(event: TaskEvent, shown: dict[str, Any]) -> None:
    shown["DisplayMessage"] = event.display_message or event.message
    if event.type in _MESSAGE_KEYS:
        shown[_MESSAGE_KEYS[event.type]] = event.message
    if event.type in _DETAIL_KEYS:
        detail, key = _DETAIL_KEYS[event.type]
        text = event.details.get(detail, "")
        if key not in _NUMBERS:
            shown[key] = text
        elif text.isdecimal():
            shown[key] = int(text)


shape(
    TaskEvent,
    never_null=("details",),
    constants=dict.fromkeys(_TEXTS.split(), "") | dict.fromkeys(_NUMBERS, 0),
    finish=_finish,
)
