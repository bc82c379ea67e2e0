"""Gives a configuration to the running Caddy, in the form that its version accepts."""

from msgspec.structs import replace

from daemon.config.settings import IngressNodeSettings
from daemon.ingress import caddy
from daemon.ingress.certificates import static_app
from daemon.ingress.config import caddy_config
from daemon.ingress.site import DYNAMIC, STREAMS, Site
from daemon.ingress.upstreams import Upstreams
from daemon.model.networking.ingress import IngressConfig, KeyPair
from daemon.model.networking.route import TLS_MODES


class Loader:
    """Skips the reloads that would change nothing."""

    def __init__(self, site: Site, upstreams: Upstreams) -> None:
        self.site = site
        self._upstreams = upstreams
        #: what Caddy's configuration was made from.
        self._source: tuple[IngressConfig, IngressNodeSettings] | None = None

    def forget(self) -> None:
        """Call it when Caddy may have lost its configuration."""
        self._source = None

    async def load(self, config: IngressConfig) -> None:
        """Reload Caddy, unless it has this configuration already. Raises: OSError."""
        if self._source_of(config) != self._source:
            self.forget()  # after a timeout, nobody knows which configuration Caddy has
            await self._send(config)
            self._source = self._source_of(config)

    def _source_of(self, config: IngressConfig) -> tuple[IngressConfig, IngressNodeSettings]:
        """The inputs whose change needs a reload. Pages are not among them, nor certificates that Caddy fetches."""
        config = replace(config, pages=())
        if self.site.has(DYNAMIC):
            config = replace(config, certificates={}, default_certificate=None)
        return config, self.site.settings

    async def _send(self, config: IngressConfig) -> None:
        """Load the configuration, in the form for ever older versions while Caddy refuses an unknown field."""
        while True:
            site = self.site._replace(reloads=self.site.reloads + 1)
            wanted = caddy_config(config, site)
            self._upstreams.keeps_bodies = site.has(DYNAMIC)
            try:
                await caddy.load(wanted)
            except caddy.Refused as error:
                if "unknown field" not in str(error) or not self.site.has(STREAMS):
                    raise
                self.site = self.site.older()
            else:
                self.site = site
                return


class CertificateFilter:
    """Leaves out the certificates of variables that Caddy rejects, because one of them would fail the whole reload."""

    def __init__(self) -> None:
        self._accepted: dict[KeyPair, bool] = {}

    def is_rejected(self, pair: KeyPair) -> bool:
        return not self._accepted.get(pair, True)

    async def apply(self, config: IngressConfig, program: IngressNodeSettings) -> IngressConfig:
        """The configuration without rejected certificates. Caddy validates each only once. Raises: OSError."""
        hosts = {frontend.route.host for frontend in config.frontends if frontend.route.tls not in TLS_MODES}
        from_variables = {pair for host, pair in config.certificates.items() if host in hosts}
        self._accepted = {pair: is_good for pair, is_good in self._accepted.items() if pair in from_variables}
        if new := from_variables - self._accepted.keys():
            are_all_good = await _accepts(program, *new)
            for pair in new:
                self._accepted[pair] = are_all_good or await _accepts(program, pair)
        usable = {host: pair for host, pair in config.certificates.items() if not self.is_rejected(pair)}
        return replace(config, certificates=usable)


async def _accepts(program: IngressNodeSettings, *pairs: KeyPair) -> bool:
    return await caddy.is_valid(program, {"apps": {"tls": static_app(*pairs)}})
