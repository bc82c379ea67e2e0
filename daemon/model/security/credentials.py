"""The secrets that a task reads, and the identities with which it proves who it is. Pure."""

from daemon.model.base import Wire


class SecretConfig(Wire, frozen=True, kw_only=True):
    """Where a secret is read. "": in the namespace of the job."""

    namespace: str = ""
    #: for the provider `vault`; "kv_v2": the items are in `data` of the answer.
    engine: str = ""


class Secret(Wire, frozen=True, kw_only=True):
    """A variable whose items the task's configuration can name: `${secret.NAME.KEY}`."""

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
        return "NOMAD_TOKEN" if self.name == "default" else f"NOMAD_TOKEN_{self.name}"

    @property
    def path(self) -> str:
        own = "nomad_token" if self.name == "default" else f"nomad_{self.name}.jwt"
        return self.filepath or f"secrets/{own}"
