"""Messages of the search for objects by their ids and names. Pure."""

from daemon.api.access import InCluster
from daemon.api.base import Answer, Query
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire


class PrefixSearchRequest(Query, frozen=True, kw_only=True):
    """The ids that begin with `prefix`. `context`: a kind of object, or `all` that the caller may read."""

    context: str = "all"


class FuzzySearchRequest(PrefixSearchRequest, frozen=True, kw_only=True):
    """The names that contain a text, in any case."""

    text: str


class Match(Wire, frozen=True, kw_only=True):
    """A name that was found. `scope`: the ids that lead to its object, the namespace first."""

    id: str
    scope: tuple[str, ...] = ()


class SearchResponse(Answer, frozen=True, kw_only=True):
    """What was found, and whether there is more, for each kind of object."""

    matches: dict[str, tuple[Match, ...]] = {}
    truncations: dict[str, bool] = {}


# fmt: off
#: each kind of object needs its own capability, which the handler checks.
SEARCH_PREFIX = Operation(
    "Search.PrefixSearch", PrefixSearchRequest, SearchResponse, Kind.READ,
    needs=InCluster("self:read"), http="PUT /v1/search")
SEARCH_FUZZY = Operation(
    "Search.FuzzySearch", FuzzySearchRequest, SearchResponse, Kind.READ,
    needs=InCluster("self:read"), http="PUT /v1/search/fuzzy")
