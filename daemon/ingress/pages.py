"""What visitors get in place of a route's own response. Pure."""

from collections.abc import Iterable
from ipaddress import IPv6Address, ip_address, ip_network

from daemon.model.networking.maintenance import JobPages

HEADERS = {"Content-Type": "text/html; charset=utf-8", "Retry-After": "30", "Cache-Control": "no-store"}


def _page(title: str) -> str:
    """It has no braces, which Caddy would take for placeholders."""
    return (
        '<!doctype html>\n<html lang="en">\n<meta name="viewport" content="width=device-width">\n'
        f"<title>{title}</title>\n"
        '<body style="font-family: sans-serif; text-align: center; margin-top: 20vh">\n'
        f"<h1>{title}</h1>\n<p>Please try again in a few minutes.</p>\n"
    )


UNAVAILABLE = _page("This site is temporarily unavailable")
_MAINTENANCE = _page("This site is down for maintenance")


def page_of(own: JobPages | None) -> str:
    """The page of a job's closed route."""
    if own is None:
        return UNAVAILABLE
    if own.maintenance is None:
        return own.outage_page or UNAVAILABLE
    return own.maintenance.page or own.outage_page or _MAINTENANCE


def is_turned_away(own: JobPages | None, client: str, proxies: Iterable[str]) -> bool:
    """Whether a maintenance keeps this address from the instances. That of a proxy stands for any client."""
    if own is None or own.maintenance is None:
        return False
    try:
        address = ip_address(client)
    except ValueError:
        return True
    if isinstance(address, IPv6Address):
        address = address.ipv4_mapped or address
    is_allowed = any(address in ip_network(network) for network in own.maintenance.allow)
    return not is_allowed or any(address in ip_network(network) for network in proxies)
