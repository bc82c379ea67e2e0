"""Identities in the service mesh, and intentions: which of them may connect to which. Pure.

An identity is `NAMESPACE/SERVICE`. Certificates carry it as a SPIFFE ID, in the form that Consul uses.
"""

import re
from collections.abc import Callable, Iterator

from daemon.model.base import Wire
from daemon.model.errors import InvalidInput

ANY = "*"
DESCRIPTION_MAX = 512
_SPIFFE_ID = re.compile(r"spiffe://[^/]+/ns/([^/]+)/dc/[^/]+/svc/([^/]+)\Z")
_NAME = re.compile(r"\*|[A-Za-z0-9_.-]{1,128}")
#: (destination, source), as identities or patterns.
IntentionKey = tuple[str, str]


class Intention(Wire, frozen=True, kw_only=True):
    """Allows or denies connections from a source to a destination. It belongs to the destination's namespace."""

    #: in a request, "": the request's.
    namespace: str = ""
    #: a service, or `*`.
    destination_name: str
    #: a namespace, or `*`. In a request, "": the destination's.
    source_namespace: str = ""
    #: a service, or `*`.
    source_name: str
    #: `allow` or `deny`.
    action: str = "allow"
    description: str = ""
    create_index: int = 0
    modify_index: int = 0

    @property
    def key(self) -> IntentionKey:
        """(destination, source)."""
        return identity(self.namespace, self.destination_name), identity(
            self.source_namespace, self.source_name
        )

    def __str__(self) -> str:
        destination, source = self.key
        return f"{source} => {destination} ({self.action})"


def identity(namespace: str, service: str) -> str:
    return f"{namespace}/{service}"


def parts(text: str, namespace: str = "default") -> tuple[str, str]:
    """The namespace and the service in `[NAMESPACE/]SERVICE`."""
    given, _, service = text.rpartition("/")
    return given or namespace or "default", service


def spiffe_id(trust_domain: str, region: str, namespace: str, service: str) -> str:
    """The name in a service's certificate."""
    return f"spiffe://{trust_domain}/ns/{namespace}/dc/{region}/svc/{service}"


def identity_in(uri: str) -> str:
    """The identity that a SPIFFE ID names; "" for any other URI."""
    found = _SPIFFE_ID.match(uri)
    return identity(*found.groups()) if found else ""


def check_intention(intention: Intention) -> None:
    """Raises InvalidInput, unless it can be stored."""
    for name in (intention.destination_name, intention.source_namespace, intention.source_name):
        if not _NAME.fullmatch(name):
            raise InvalidInput(
                f"{name[:140]!r} is neither a name nor `*`; write SERVICE or NAMESPACE/SERVICE"
            )
    if intention.source_namespace == ANY != intention.source_name:
        raise InvalidInput(
            "a source in every namespace must be `*/*`; name the namespace of a single service"
        )
    if intention.action not in ("allow", "deny"):
        raise InvalidInput(f"the action of an intention is allow or deny, not {intention.action[:40]!r}")
    if len(intention.description) > DESCRIPTION_MAX:
        raise InvalidInput(f"the description of an intention has at most {DESCRIPTION_MAX} characters")


def _keys(source: str, destination: str) -> Iterator[IntentionKey]:
    """The keys that match a connection, by precedence: an exact destination counts more than an exact source."""
    for target in (destination, identity(parts(destination)[0], ANY)):
        for origin in (source, identity(parts(source)[0], ANY), identity(ANY, ANY)):
            yield target, origin


def decide(
    lookup: Callable[[IntentionKey], Intention | None], source: str, destination: str
) -> tuple[bool, Intention | None]:
    """Whether a connection is allowed, and the intention that says so. By default, it is within a namespace."""
    found = next(filter(None, map(lookup, _keys(source, destination))), None)
    if found is None:
        return parts(source)[0] == parts(destination)[0], None
    return found.action == "allow", found
