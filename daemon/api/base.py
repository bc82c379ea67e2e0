"""Bases of all requests and answers. Pure."""

from daemon.api.access import Principal
from daemon.model.base import Wire
from daemon.model.write import WriteId


class Request(Wire, frozen=True, kw_only=True):
    """Base of all requests that an agent may forward."""

    region: str = ""
    #: "" means `default`. On lists, `*` means all namespaces.
    namespace: str = ""
    #: who has made the request; set by the agent that forwards it.
    on_behalf_of: Principal | None = None
    #: the secret of an ACL token, or a task's identity. Servers without ACLs ignore it; nodes never get it.
    token: str = ""


class Query(Request, frozen=True, kw_only=True):
    """Base of all reads. With `min_query_index` > 0 the read blocks until the state passes that index, for
    `max_query_time_ns` at most."""

    min_query_index: int = 0
    max_query_time_ns: int = 0
    allow_stale: bool = False
    prefix: str = ""
    per_page: int = 0
    next_token: str = ""


class Answer(Wire, frozen=True, kw_only=True):
    """Base of all answers. `index`: the index of the state that the answer reflects."""

    index: int = 0
    known_leader: bool = True
    last_contact_ns: int = 0
    next_token: str = ""


class Write(Request, frozen=True, kw_only=True):
    """Base of all writes."""

    #: identifies the write, so that a copy of it is recognised. When the client gave none, the server that forwards the
    #: write adds one.
    write_id: WriteId | None = None


class Empty(Answer, frozen=True, kw_only=True):
    """The response contains only the index."""


class IdQuery(Query, frozen=True, kw_only=True):
    """Read one object. Where ids are UUIDs, a unique prefix of the id is enough."""

    id: str


class IdWrite(Write, frozen=True, kw_only=True):
    """Delete or change one object by its id; for a token, that is its accessor."""

    id: str


class EvalIdResponse(Answer, frozen=True, kw_only=True):
    """The evaluation that a write has created."""

    eval_id: str = ""
    eval_create_index: int = 0
    job_modify_index: int = 0
