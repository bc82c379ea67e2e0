"""What the agent gives to the ingress process, and what that reports back. Pure."""

from daemon.config.settings import IngressNodeSettings
from daemon.model.base import Wire
from daemon.model.networking.ingress import (
    Departure,
    ErrorRate,
    FirstProbe,
    FrontPage,
    IngressConfig,
    ProbeRequest,
    ProbeResult,
    Requests,
    Upstream,
)


class Table(Wire, frozen=True, kw_only=True):
    """All that the process knows."""

    settings: IngressNodeSettings = IngressNodeSettings()
    #: changes when the file of Caddy is replaced.
    caddy_stamp: str = ""
    config_version: str = ""
    config: IngressConfig = IngressConfig()
    pools_version: str = ""
    pools: dict[str, tuple[Upstream, ...]] = {}
    #: as in `IngressWatchResponse`.
    suspected: tuple[str, ...] = ()
    checks: dict[str, ProbeRequest] = {}
    first_probes: tuple[FirstProbe, ...] = ()
    awaited: tuple[str, ...] = ()
    departures: tuple[Departure, ...] = ()

    @property
    def is_needed(self) -> bool:
        return bool(self.config.frontends)

    @property
    def unproven(self) -> set[Upstream]:
        """The instances before their first response. Their deadlines judge them, and not their requests."""
        return {probe.instance for probe in self.first_probes}


class Report(Wire, frozen=True, kw_only=True):
    """The response of the process. Fields without a comment are as in `IngressReport`."""

    version: str = ""
    problem: str = ""
    warning: str = ""
    errors: dict[str, str] = {}
    rejected_certificates: tuple[str, ...] = ()
    hanging: dict[str, tuple[str, ...]] = {}
    failed_probes: dict[str, dict[str, ProbeResult]] = {}
    first_probes: dict[str, ProbeResult] = {}
    front_pages: dict[str, FrontPage] = {}
    released: tuple[str, ...] = ()
    slow: tuple[str, ...] = ()
    #: the rest, but for `release`, comes only with the statistics.
    error_rates: dict[str, ErrorRate] = {}
    #: by route, since the agent has last asked for statistics.
    requests: dict[str, Requests] = {}
    #: those of them that Caddy has refused or redirected.
    unforwarded: dict[str, int] = {}
    seconds: float = 0.0
    #: why Caddy has exited in that time, if it has.
    crash: str = ""
    #: the version of encamp that the process runs.
    release: str = ""
