"""Templates: files that a node renders for a task. Pure."""

import re
from typing import ClassVar

from daemon.model.base import NS_PER_S, Wire

ENCRYPTED_SINCE = 7
_PROJECT_SECRET = re.compile(r"secrets/[0-9]+-secret")


def project_secret_path(number: int) -> str:
    """The destination of a Compose service's secret."""
    return f"secrets/{number}-secret"


class ChangeScript(Wire, frozen=True, kw_only=True):
    """A command that runs inside the task when the file has changed."""

    command: str = ""
    args: tuple[str, ...] = ()
    timeout_ns: int = 5 * NS_PER_S
    #: the task is restarted when the command fails.
    fail_on_error: bool = False
    #: it also runs when the task has started.
    run_on_first_render: bool = False


class TemplateWait(Wire, frozen=True, kw_only=True):
    """How long the data must not change before the file is rendered again, and how long that may last."""

    min_ns: int = 0
    #: 0: four times `min_ns`.
    max_ns: int = 0


class Template(Wire, frozen=True, kw_only=True):
    """One file. Either `data` is the template, or `source` is the path of a file that has it."""

    data: str = ""
    source: str = ""
    #: below the task's directory.
    destination: str = ""
    #: what the task does when the file has changed: restart, signal, script or noop.
    change_mode: str = "restart"
    change_signal: str = ""
    change_script: ChangeScript | None = None
    #: the file has the form NAME=VALUE, and the task gets these variables.
    env: bool = False
    perms: str = "0644"
    #: -1: as the agent creates it.
    uid: int = -1
    gid: int = -1
    #: restarts follow the group's update policy: so many instances at a time.
    rolling: bool = False
    #: longest random delay before the task is told.
    splay_ns: int = 5 * NS_PER_S
    wait: TemplateWait | None = None
    left_delimiter: str = "{{"
    right_delimiter: str = "}}"
    #: render it for each start, and do not follow changes.
    once: bool = False
    error_on_missing_key: bool = False
    #: not in Nomad: it has no text, and creates a directory.
    directory: bool = False
    #: not in Nomad: it has no text, and writes a value of its job; see daemon/model/releases/encrypted_files.py.
    encrypted: bool = False
    #: of an encrypted one: the name of the secret that it writes; "": it is part of the code.
    secret: str = ""
    #: set by the servers.
    value_id: str = ""

    newer: ClassVar[dict[str, int]] = dict.fromkeys(("encrypted", "secret", "value_id"), ENCRYPTED_SINCE)

    @property
    def is_project_secret(self) -> bool:
        """Whether it writes one of the `secrets` of a Compose service, which must never be empty by mistake."""
        return _PROJECT_SECRET.fullmatch(self.destination) is not None
