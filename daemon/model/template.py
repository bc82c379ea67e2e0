"""What a task gets besides its configuration: rendered files, secrets, and commands that people may run in it. Pure."""

from typing import ClassVar

from daemon.model.base import NS_PER_S, Wire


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


class SecretConfig(Wire, frozen=True, kw_only=True):
    """Where a secret is read. "": in the namespace of the job."""

    newer: ClassVar[dict[str, int]] = {"engine": 3}

    namespace: str = ""
    #: for the provider `vault`; "kv_v2": the items are in `data` of the answer.
    engine: str = ""


class Secret(Wire, frozen=True, kw_only=True):
    """A variable whose items the task's configuration can name: `${secret.NAME.KEY}`."""

    newer: ClassVar[dict[str, int]] = {"config": 3}

    name: str
    provider: str = "nomad"
    path: str = ""
    config: SecretConfig | None = None

    def namespace(self, own: str) -> str:
        """The namespace of the variable. `own`: that of the job."""
        return (self.config and self.config.namespace) or own


class Identity(Wire, frozen=True, kw_only=True):
    """A signed token that tells other programs which task speaks."""

    name: str = "default"
    #: for whom it is.
    aud: tuple[str, ...] = ()
    #: the task gets it as NOMAD_TOKEN, or NOMAD_TOKEN_NAME.
    env: bool = False
    #: the task gets it as a file.
    file: bool = False
    #: below the task's directory; "": secrets/nomad_token, or secrets/nomad_NAME.jwt.
    filepath: str = ""
    #: 0: it does not expire.
    ttl_ns: int = 0
    #: what the task does when the file was renewed: noop, restart or signal.
    change_mode: str = "noop"
    change_signal: str = ""

    @property
    def audience(self) -> tuple[str, ...]:
        """The `aud` of its tokens. Programs that accept Nomad's default token check for Nomad's value."""
        return self.aud or (("nomadproject.io",) if self.name == "default" else ())

    @property
    def variable(self) -> str:
        """Name of its variable."""
        return "NOMAD_TOKEN" if self.name == "default" else f"NOMAD_TOKEN_{self.name}"

    @property
    def path(self) -> str:
        """Path of its file."""
        own = "nomad_token" if self.name == "default" else f"nomad_{self.name}.jwt"
        return self.filepath or f"secrets/{own}"


class Action(Wire, frozen=True, kw_only=True):
    """A command that people run in the task by its name."""

    name: str
    command: str = ""
    args: tuple[str, ...] = ()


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
