"""A command's session with the agent: the connection, and the region and namespace for each request.

Theory: commands get a `Session` and never open a connection themselves; tests replace `connect.connect`.
Lists are always read page by page, so that a large cluster neither needs one huge message nor blocks the server.
"""

import copy
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from itertools import filterfalse
from typing import Any, NamedTuple, Protocol

from daemon.api.base import Write
from daemon.api.operation import Operation
from daemon.cli.connection.settings import Settings
from daemon.cli.outage import insist
from daemon.cli.terminal.console import Console
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, InvalidInput, NotFound, PermissionDenied, Unavailable
from daemon.rpc.address import Address, split_addresses
lazy from daemon.api.agent import AGENT_SELF
lazy from daemon.api.allocs import ALLOC_LIST
lazy from daemon.api.autopilot import SERVER_MEMBERS
lazy from daemon.api.job_list import JOB_LIST, JobStub
lazy from daemon.api.node_list import NODE_LIST, NodeStub
lazy from daemon.api.volumes import VOLUME_LIST
lazy from daemon.cli.terminal.text import Block
lazy from daemon.model.alloc import Allocation
lazy from daemon.model.levels import newest
lazy from daemon.model.server import upgrade_advice
lazy from daemon.model.storage.volume import DynamicVolume

PAGE = 1000
CALL_S = 15.0
#: seconds for which a request is repeated while the leader is busy, at the times that the leader names.
BUSY_S = 60.0
#: a stale answer gets a warning when its server has not heard from the leader for so many seconds.
_OLD_S = 2.0


class StreamPort(Protocol):
    """The part of `daemon.rpc.sync_client.Stream` that commands use."""

    def __enter__(self) -> StreamPort: ...
    def __exit__(self, *about: Any) -> None: ...
    @property
    def can_send(self) -> bool:
        """Whether `send` need not wait."""
        ...

    def send(self, data: bytes) -> None: ...

    def close_sending(self) -> None:
        """Tell the other side that no more data will be sent."""
        ...

    def recv(self, timeout_s: float | None = None) -> bytes | None:
        """The next frame; None at the end. Raises TimeoutError."""
        ...

    def refresh(self) -> None:
        """Bring `can_send` up to date without reading a frame."""
        ...

    def poll(self, fds: list[int], timeout_s: float | None = None) -> tuple[bool, list[int]]:
        """(whether the stream has data, readable file descriptors)."""
        ...


class ConnectionPort(Protocol):
    """The part of `daemon.rpc.sync_client.Connection` that commands use."""

    address: Address
    others: tuple[str, ...]

    def call[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> A:
        """Call a unary method."""
        ...

    def begin[Q, A](self, method: Operation[Q, A], request: Q, *, timeout_s: float = 10.0) -> Callable[[], A]:
        """Send the request now. The function waits for the response."""
        ...

    def stream[Q](self, method: Operation[Q, Any], request: Q) -> StreamPort: ...

    def was_closed(self) -> bool:
        """Whether the agent has closed the connection since this was first asked."""
        ...

    def close(self) -> None: ...


class _Read(NamedTuple):
    method: Operation[Any, Any]
    request: Any
    response: Callable[[], Any]


class _Known:
    """What the sessions on one connection need not ask again."""

    def __init__(self) -> None:
        #: by region. They only rise.
        self.feature_levels: dict[str, int] = {}
        #: for each open block of `Session.reading`: what was begun in it.
        self.blocks: list[list[_Read]] = []

    def response_to(self, method: Operation[Any, Any], request: Any) -> Callable[[], Any] | None:
        reads = (read for block in self.blocks for read in block)
        return next((read.response for read in reads if read[:2] == (method, request)), None)

    def note(self, read: _Read) -> None:
        if read.method.is_write:
            self.forget(lambda _: True)
        elif self.blocks:
            self.blocks[-1].append(read)

    def forget(self, is_meant: Callable[[_Read], bool]) -> None:
        for block in self.blocks:
            block[:] = filterfalse(is_meant, block)


class Session:
    """A connection, with the settings of this call."""

    def __init__(self, connection: ConnectionPort, settings: Settings, console: Console) -> None:
        self._connection = connection
        self.settings = settings
        self.console = console
        self._known = _Known()

    @property
    def namespace(self) -> str:
        """The namespace for single objects; "" is the default namespace."""
        return "" if self.settings.namespace == "*" else self.settings.namespace

    @property
    def address(self) -> str:
        """The address of the settings or, if that is a list, the one in use."""
        given = self.settings.address
        return str(self._connection.address) if "," in given else given

    def within(self, namespace: str, region: str = "") -> Session:
        """A session on the same connection, whose requests go to this namespace, and to this region if one is named."""
        other = copy.copy(self)
        other.settings = copy.copy(self.settings)
        other.settings.namespace = namespace
        other.settings.region = region or self.settings.region
        return other

    def own_node_id(self) -> str:
        """The node of the agent that is asked; "" if it has none. Raises: InvalidInput."""
        if len(split_addresses(self.settings.address)) > 1:
            raise InvalidInput(
                "this command is about the node of one agent, but may be sent to any of several servers; name "
                "the node, or use `-context none` on its machine"
            )
        return self.call(AGENT_SELF).node_id

    def call[Q, A](self, method: Operation[Q, A], *, timeout_s: float = CALL_S, **fields: Any) -> A:
        """Call a method; adds region and namespace. While the server is busy, it retries for BUSY_S at most.

        Raises: EncampError as the agent reported it; Unavailable, DeadlineExceeded.
        """
        return self.begin(method, timeout_s=timeout_s, **fields)()

    def begin[A](
        self, method: Operation[Any, A], *, timeout_s: float = CALL_S, **fields: Any
    ) -> Callable[[], A]:
        """Send the request now, so that several share a round trip. The function does the rest of `call`."""
        request = self._request(method, fields)
        if isinstance(request, Write):
            self._check_known(request)
        if known := self._known.response_to(method, request):
            return known
        sent = self._connection.begin(method, request, timeout_s=timeout_s)

        def response() -> A:
            try:
                return self._await(method, request, timeout_s, sent)
            except EncampError:
                self._known.forget(lambda read: read.request is request)
                raise

        self._known.note(_Read(method, request, response))
        return response

    @contextmanager
    def reading(self) -> Iterator[None]:
        """In this block, a read is not sent twice, unless it fails or a write follows. So it can wait for no change.

        A caller can begin what the code below it will ask one by one.
        """
        self._known.blocks.append([])
        try:
            yield
        finally:
            self._known.blocks.pop()

    def _await[Q, A](
        self, method: Operation[Q, A], request: Q, timeout_s: float, response: Callable[[], A]
    ) -> A:
        until = time.monotonic() + BUSY_S
        # a blocking query may take as long as it was told to wait
        asked_s = getattr(request, "max_query_time_ns", 0) / NS_PER_S
        while True:
            try:
                with self.console.patience(f"the agent to respond to {method.name}", asked_s):
                    return self._aged(response())
            except NotFound as error:
                if "unknown_method" in error.details:
                    raise Unavailable(
                        f"a server does not support this command yet; {self._upgrade_advice()}", too_old=True
                    ) from None
                raise
            except Unavailable as error:
                # a busy server refuses a request before it writes anything, so a retry is safe
                after_s = error.details.get("retry_after_s") if error.details.get("busy") else None
                if not isinstance(after_s, int | float) or time.monotonic() + after_s > until:
                    raise
                self.console.note(f"{error.message}; waiting for it")
                time.sleep(after_s)
                response = self._connection.begin(method, request, timeout_s=timeout_s)

    def _check_known(self, request: Write) -> None:
        """Refuse a request that not all servers understand. An older one would drop unknown fields and accept the rest.

        Raises: Unavailable, naming the field.
        """
        needed = newest(request)
        if needed.level <= self._known.feature_levels.get(self.settings.region, 1):
            return
        try:
            level = self.call(SERVER_MEMBERS).feature_level
        except PermissionDenied:
            # only servers with ACLs refuse this, and each of them checks the level itself
            return
        self._known.feature_levels[self.settings.region] = level
        if level < needed.level:
            raise Unavailable(
                f"{needed.place} was not sent: not every server can read it yet; {self._upgrade_advice()}"
            )

    def _upgrade_advice(self) -> str:
        """Names the servers of the oldest version."""
        try:
            members = self._connection.call(
                SERVER_MEMBERS, self._request(SERVER_MEMBERS, {}), timeout_s=CALL_S
            )
        except PermissionDenied:
            return "finish the upgrade of the servers"
        return upgrade_advice(members.servers)

    def stream(self, method: Operation[Any, Any], **fields: Any) -> StreamPort:
        """Open a stream, to be used as a context manager."""
        return self._connection.stream(method, self._request(method, fields))

    def was_closed(self) -> bool:
        """Whether the agent has closed the connection since this was first asked. Streams do not report it."""
        return self._connection.was_closed()

    def begin_page[A](self, method: Operation[Any, A], **fields: Any) -> Callable[[], A]:
        fields.setdefault("namespace", self.settings.namespace)
        return self.begin(method, per_page=PAGE, **fields)

    def pages[A](self, method: Operation[Any, A], **fields: Any) -> Iterator[A]:
        token = ""
        while True:
            answer = self.begin_page(method, next_token=token, **fields)()
            yield answer
            before, token = token, getattr(answer, "next_token", "")
            if not token or token == before:
                return

    def watch[A](
        self,
        method: Operation[Any, A],
        wait_s: float,
        limit_s: float = float("inf"),
        patience_s: float = 30,
        **fields: Any,
    ) -> Iterator[A]:
        """The answer now, and after each change or `wait_s` without one, also across an outage, until `limit_s`."""
        until_s, index = time.monotonic() + limit_s, 0
        fields |= {"max_query_time_ns": int(wait_s * NS_PER_S), "timeout_s": wait_s + CALL_S}
        while time.monotonic() < until_s:
            yield (answer := insist(partial(self.call, method, min_query_index=index, **fields), patience_s))
            index = getattr(answer, "index", 0)

    def jobs(self, **fields: Any) -> list[JobStub]:
        """List the jobs of all pages. The next methods do the same for other objects."""
        return [stub for page in self.pages(JOB_LIST, **fields) for stub in page.jobs]

    def allocations(self, **fields: Any) -> list[Allocation]:
        return [alloc for page in self.pages(ALLOC_LIST, **fields) for alloc in page.allocations]

    def nodes(self, **fields: Any) -> list[NodeStub]:
        return [stub for page in self.pages(NODE_LIST, **fields) for stub in page.nodes]

    def ready_nodes(self) -> list[NodeStub]:
        return [stub for stub in self.nodes() if stub.status == "ready"]

    def volumes(self, **fields: Any) -> list[DynamicVolume]:
        return [volume for page in self.pages(VOLUME_LIST, **fields) for volume in page.volumes]

    def show[A](
        self, value: A, view: Callable[[A], Iterable[Block]] | Sequence[Block] | str, *, as_json: bool
    ) -> None:
        """Print a value as JSON, or else a sentence, a report, or the report that a view makes of the value."""
        if as_json:
            self.console.json(value)
        elif isinstance(view, str):
            self.console.lines([view])
        else:
            self.console.lines(view(value) if callable(view) else view)

    def _aged[A](self, answer: A) -> A:
        """Print how old a stale answer may be."""
        silence_s = getattr(answer, "last_contact_ns", 0) / 1e9
        if (
            self.settings.stale
            and not getattr(answer, "known_leader", True)
            and not getattr(answer, "index", 1)
        ):
            self.console.note(
                "no leader is known, and this server has not applied its log since it started: the result is "
                "empty even if it has data"
            )
        elif self.settings.stale and not getattr(answer, "known_leader", True):
            self.console.note(f"no leader is known; this data is {silence_s:.0f} s old")
        elif self.settings.stale and silence_s >= _OLD_S:
            self.console.note(
                f"the server that responded has had no contact with the leader for {silence_s:.0f} s"
            )
        return answer

    def _request(self, method: Operation[Any, Any], fields: dict[str, Any]) -> Any:
        fields.setdefault("namespace", self.namespace)
        if self.settings.stale and "allow_stale" in method.request.__struct_fields__:
            fields.setdefault("allow_stale", True)
        fields.setdefault("token", self.settings.token)
        fields.setdefault("region", self.settings.region)
        return method.request(**fields)
