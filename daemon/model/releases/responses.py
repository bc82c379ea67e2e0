"""The errors that ingress nodes see in the responses of a job, by which its release is judged."""

from collections.abc import Mapping, Sequence
from typing import NamedTuple


class PageError(NamedTuple):
    """An error that a new instance gives at its route's front page, and its predecessor does not."""

    route_id: str
    #: 0: there is no response.
    status: int
    since_ns: int = 0

    @property
    def text(self) -> str:
        """What follows the name of the instance."""
        outcome = f"responds with status {self.status} to" if self.status else "gives no response to"
        return f"{outcome} `GET /` of {self.route_id}, which its predecessor has served"


class CriticalErrors(NamedTuple):
    """Nearly all requests of a route fail. `group`: the one that serves it."""

    route_id: str
    group: str
    text: str
    last_error_ns: int


class Responses(NamedTuple):
    #: by allocation.
    page_errors: Mapping[str, PageError]
    critical_errors: Sequence[CriticalErrors]
