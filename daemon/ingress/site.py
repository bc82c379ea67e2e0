"""What differs between ingress nodes: their settings, and what their version of Caddy can do. Pure."""

import re
from typing import Any, NamedTuple

from daemon.config.settings import IngressNodeSettings

Json = dict[str, Any]
Version = tuple[int, int, int]

OLDEST: Version = (2, 6, 0)
#: full duplex, WebSockets that outlive a reload, and more policies for choosing an instance.
STREAMS: Version = (2, 7, 0)
#: reads X-Forwarded-For from its end, which a client cannot forge.
PROXIES: Version = (2, 8, 0)
#: shares a fetched certificate between concurrent handshakes, and keeps a request's body after a failed attempt.
DYNAMIC: Version = (2, 11, 2)


class Site(NamedTuple):
    """One ingress node. The ports, the URL and the secret are those of its ingress process."""

    settings: IngressNodeSettings
    dns_port: int
    certificates_url: str
    gate_port: int
    gate_secret: str
    version: Version = OLDEST
    reloads: int = 0

    def has(self, feature: Version) -> bool:
        return self.version >= feature

    def older(self) -> Site:
        """The site with the next lower version, for a Caddy that has refused an option of its presumed one."""
        version = max(each for each in (OLDEST, STREAMS, PROXIES) if each < self.version)
        return self._replace(version=version)

    @property
    def problem(self) -> str:
        """Names a setting that this Caddy cannot follow."""
        for key in ("trusted_proxies", "proxy_protocol"):
            if getattr(self.settings, key) and not self.has(PROXIES):
                major, minor, _ = self.version
                return (
                    f"client.ingress.{key} needs Caddy 2.8 or newer, but {self.settings.caddy} is {major}.{minor}; "
                    "install a newer one, and name it in client.ingress.caddy"
                )
        return ""


def version_in(output: str) -> Version:
    """The version in the output of `caddy version`. A build that prints none is presumed to be 2.8."""
    match = re.match(r"v?2\.(?P<minor>\d+)\.(?P<patch>\d+)", output)
    if match is None:
        return PROXIES
    return 2, int(match["minor"]), int(match["patch"])
