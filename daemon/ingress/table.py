"""What the agent gives to the ingress process, and what that reports back. Pure."""

from daemon.config.settings import IngressNodeSettings
from daemon.model.base import Wire
from daemon.model.ingress import IngressConfig, Requests, Upstream


class Table(Wire, frozen=True, kw_only=True):
    """All that the process knows."""

    settings: IngressNodeSettings = IngressNodeSettings()
    #: changes when the file of Caddy is replaced.
    caddy_stamp: str = ""
    config_version: str = ""
    config: IngressConfig = IngressConfig()
    pools_version: str = ""
    pools: dict[str, tuple[Upstream, ...]] = {}

    @property
    def is_needed(self) -> bool:
        return bool(self.config.frontends)


class Report(Wire, frozen=True, kw_only=True):
    """The response of the process. The first five fields are as in `IngressReport`."""

    version: str = ""
    problem: str = ""
    warning: str = ""
    errors: dict[str, str] = {}
    hanging: dict[str, tuple[str, ...]] = {}
    #: by route, since the agent has last asked for statistics.
    requests: dict[str, Requests] = {}
    #: those of them that Caddy has refused or redirected.
    unforwarded: dict[str, int] = {}
    #: those that a waiting client or the responding instance has given up.
    abandoned: dict[str, int] = {}
    #: the routes that have had a successful request.
    succeeded: tuple[str, ...] = ()
    #: the routes whose own path has begun to get a 404.
    missing_pages: tuple[str, ...] = ()
    #: the pools for which requests have arrived in that time.
    asked_pools: tuple[str, ...] = ()
    seconds: float = 0.0
    #: why Caddy has exited in that time, if it has.
    crash: str = ""
    #: the version of encamp that the process runs.
    release: str = ""
