"""Asks the agent for the names of services, which the machine's resolver may not know."""

import dns.exception
import dns.message
import dns.query
import dns.rdata

from daemon.fetch.order import FetchError

_TIMEOUT_S = 5.0

# the library loads the classes of records when it meets them, and by then this process may not read their files
dns.rdata.load_all_types()  # type: ignore[no-untyped-call]


def addresses_of(host: str, server: tuple[str, int]) -> list[str]:
    """The IPv4 addresses of a name, or else those of IPv6. Raises: FetchError."""
    try:
        for kind in ("A", "AAAA"):
            answer = dns.query.tcp(dns.message.make_query(host, kind), server[0], _TIMEOUT_S, server[1])
            if found := [str(each) for records in answer.answer for each in records]:
                return found
    except (dns.exception.DNSException, OSError, EOFError) as error:
        raise FetchError(f"{host} cannot be resolved by the agent: {error}") from None
    raise FetchError(f"{host} cannot be resolved: there is no healthy instance of that service")
