"""When a task logs in to Vault, renews its token and its leases, and fetches its secrets again. Pure.

Theory: the shell asks for the next step, makes that one request, and reports the outcome. All that a later agent needs
is in `Record`, with times of the machine's monotonic clock. Equal calls share one entry, so that a certificate fits its
key, and rendering again fetches nothing. Only Vault decides whether a token or lease is gone: one that seems to have
expired is renewed first, since the answer to an earlier renewal may have been lost.
"""

from collections.abc import Collection
from enum import Enum, auto
from math import inf
from typing import NamedTuple

import msgspec

#: how often a secret without a lease is read again.
REREAD_S = 300.0
#: first and longest wait after failures.
TOKEN_RETRY_S, SECRET_RETRY_S, ISSUE_RETRY_S = (5.0, 180.0), (0.25, 60.0), (0.25, 5.0)
#: a renewal for less than this share of the first lease means that the token is near its maximum age.
_SHORT = 0.4
#: no answer of Vault can make the requests for one secret or token more frequent than this.
_INTERVAL_MIN_S = 0.5
#: calls of one template.
CALLS_MAX = 256
#: the function of a call of `secret` that writes without data.
WRITE = "write"
#: a token that Vault has accepted within this time is not the reason for a denial.
_FRESH_S = 30.0
#: after an outage, the tasks of a node spread their requests over this time.
_RETURN_S = 2.0


class Call(NamedTuple):
    """What a template asks for. `function`: secret, secrets, pkiCert or `WRITE`. `arguments` are sorted."""

    function: str
    path: str
    arguments: tuple[tuple[str, str], ...] = ()


class Answer(NamedTuple):
    """What a template gets: Vault's answer in JSON, or else why there is none."""

    text: str = ""
    problem: str = ""


class Failure(Exception):
    """A request has failed. `status`: of HTTP; 0: there was no answer."""

    def __init__(self, status: int, message: str, *, is_token_gone: bool = False) -> None:
        super().__init__(message)
        self.status = status
        self.is_token_gone = is_token_gone

    @property
    def is_outage(self) -> bool:
        """Whether it says nothing about the token or the secret, because Vault is sealed, busy or away."""
        return self.status not in (400, 401, 403, 404, 405)


class Lease(msgspec.Struct, frozen=True, kw_only=True):
    """A token, or the lease of a secret. `duration_s` 0: it does not expire."""

    id: str = ""
    duration_s: float = 0.0
    is_renewable: bool = False


class Fetched(msgspec.Struct, frozen=True, kw_only=True):
    """A secret, with the facts that decide when it is fetched again."""

    text: str
    lease: Lease = Lease()
    #: it contains a token, which ends with the task's own.
    is_token: bool = False
    #: of a certificate: how long it has been valid, and will be.
    age_s: float = 0.0
    expires_in_s: float | None = None
    #: of a password that Vault changes by itself.
    rotates_in_s: float | None = None


class Entry(msgspec.Struct, kw_only=True):
    """One call, and what is known of its secret."""

    call: Call
    fetched: Fetched | None = None
    #: when its next step is due, and whether that is a renewal.
    due_s: float = -inf
    renews: bool = False
    #: when the secret stops working.
    ends_s: float = inf
    failures: int = 0
    problem: str = ""
    is_in_outage: bool = False


class Record(msgspec.Struct, kw_only=True):
    """All that a restarted agent needs to go on. `needs_token`: the secrets come from a real Vault."""

    needs_token: bool
    token: Lease | None = None
    token_ends_s: float = inf
    #: when the token's next step is due, and whether that is a login although there is a token.
    due_s: float = -inf
    logs_in: bool = False
    failures: int = 0
    problem: str = ""
    #: the last login was refused, rather than not answered.
    is_refused: bool = False
    #: the token of which the task knows.
    delivered: str = ""
    entries: list[Entry] = []
    #: template -> its calls.
    wanted: dict[str, list[Call]] = {}

    def __repr__(self) -> str:
        """Without the secrets."""
        return "Record()"


class Action(Enum):
    """The requests that the shell makes."""

    LOG_IN = auto()
    RENEW_TOKEN = auto()
    FETCH = auto()
    RENEW_LEASE = auto()


class Step(NamedTuple):
    """One request, and when it is due."""

    due_s: float
    action: Action
    entry: Entry | None = None


class Core:
    """Changes a record. `now_s` of an outcome is the time at which its request was sent; `draw` is random, 0 to 1."""

    def __init__(self, record: Record, *, may_expire: bool = False) -> None:
        self.record = record
        self._may_expire = may_expire

    # what the task needs

    def want(self, template: str, calls: Collection[Call], *, is_complete: bool) -> bool:
        """Note the calls of a render. Unless it `is_complete`, it may have skipped some. True if that is news."""
        record, before = self.record, self.record.wanted.get(template, [])
        keeps = not is_complete and len(before) <= CALLS_MAX
        after = sorted({*calls, *before} if keeps else calls)
        if after == before:
            return False
        record.wanted[template] = after
        known = {entry.call: entry for entry in record.entries}
        wanted = sorted({call for each in record.wanted.values() for call in each})
        record.entries = [known.get(call) or Entry(call=call) for call in wanted]
        return True

    def start(self, now_s: float) -> None:
        """The task is about to start, and must not get a token that ends soon for lack of renewals."""
        record, token = self.record, self.record.token
        if (
            token is not None
            and not self._renews(token)
            and record.token_ends_s - now_s < token.duration_s / 2
        ):
            record.token = None
        if record.token is None:
            record.due_s, record.problem, record.is_refused = now_s, "", False

    def token(self, now_s: float) -> str:
        """The token; "" unless it is valid."""
        record = self.record
        return record.token.id if record.token is not None and now_s < record.token_ends_s else ""

    def answers(self, now_s: float) -> dict[Call, Answer]:
        """What templates get. A call is left out while its first request is under way."""
        found, without_token = {}, self.record.problem if self.record.token is None else ""
        for entry in self.record.entries:
            if entry.fetched is not None and now_s < entry.ends_s:
                found[entry.call] = Answer(entry.fetched.text)
            elif problem := without_token or entry.problem:
                found[entry.call] = Answer(problem=problem)
        return found

    # steps

    def next(self, now_s: float) -> Step:
        """The step to take next, or to wait for. The token goes first, since leases end with it."""
        record, token = self.record, self.record.token
        action = Action.LOG_IN if token is None or record.logs_in else Action.RENEW_TOKEN
        own = Step(record.due_s if record.needs_token else inf, action)
        if record.needs_token and (token is None or own.due_s <= now_s):
            return own
        entry = min(record.entries, key=lambda each: each.due_s, default=None)
        if entry is None or own.due_s <= entry.due_s:
            return own
        return Step(entry.due_s, Action.RENEW_LEASE if entry.renews else Action.FETCH, entry)

    def logged_in(self, token: Lease, now_s: float) -> None:
        """There is a new token. The leases of the old one end with it, so their secrets are fetched again."""
        self.record.token = token
        self._token_lasts(token.duration_s, now_s)
        for at, entry in enumerate(self.record.entries):
            if entry.fetched is None or entry.fetched.lease.id or entry.fetched.is_token:
                self.record.entries[at] = Entry(call=entry.call)

    def token_renewed(self, duration_s: float, now_s: float) -> None:
        """The token lasts so much longer."""
        token = self.record.token
        assert token is not None
        self._token_lasts(duration_s or _INTERVAL_MIN_S, now_s)
        if duration_s < _SHORT * token.duration_s:
            self.record.logs_in, self.record.due_s = True, now_s

    def fetched(self, entry: Entry, found: Fetched, now_s: float, draw: float) -> None:
        """A secret has arrived."""
        lease, share = found.lease, 0.85 + 0.1 * draw
        entry.fetched, entry.renews = found, bool(lease.id and lease.is_renewable and lease.duration_s)
        entry.ends_s = now_s + lease.duration_s if (lease.id or found.is_token) and lease.duration_s else inf
        if entry.renews:
            # the first renewal shows whether the task may renew at all, and how old the lease can get
            wait_s = 0.0
        elif found.expires_in_s is not None:
            entry.ends_s = min(entry.ends_s, now_s + found.expires_in_s)
            wait_s = share * (found.age_s + entry.ends_s - now_s) - found.age_s
        elif found.rotates_in_s is not None:
            wait_s = found.rotates_in_s + 1
        else:
            wait_s = share * (lease.duration_s or REREAD_S)
        self._succeeded(entry, now_s, wait_s)

    def lease_renewed(self, entry: Entry, duration_s: float, now_s: float, draw: float) -> None:
        """A lease lasts so much longer. If that is less than at first, it has reached its maximum age."""
        assert entry.fetched is not None
        entry.ends_s = now_s + duration_s
        entry.renews = duration_s >= 0.9 * entry.fetched.lease.duration_s
        self._succeeded(entry, now_s, duration_s * (0.6 + 0.1 * draw))

    def failed(self, step: Step, failure: Failure, now_s: float, draw: float) -> None:
        """A request has failed. Here `now_s` is the time of the failure."""
        record = self.record
        if failure.status == 403 and step.entry is not None and not step.entry.failures:
            self._doubt_token(now_s)
        if step.action is Action.LOG_IN or (step.action is Action.RENEW_TOKEN and failure.is_outage):
            record.failures += 1
            record.problem, record.is_refused = str(failure), not failure.is_outage
            ends_s = record.token_ends_s if record.token is not None else inf
            record.due_s = now_s + _backoff_s(TOKEN_RETRY_S, record.failures, ends_s - now_s, draw)
        elif step.entry is None or failure.is_token_gone:
            self._token_is_gone(now_s)
        elif step.action is Action.RENEW_LEASE and not failure.is_outage:
            # the lease is gone, unless the task only may not renew it
            entry = step.entry
            entry.renews = False
            entry.ends_s = entry.ends_s if failure.status == 403 else now_s
            entry.due_s = now_s + max(0.0, entry.ends_s - now_s) * (0.6 + 0.1 * draw)
        else:
            self._secret_failed(step.entry, failure, now_s, draw)

    def vault_is_back(self, now_s: float, draw: float) -> None:
        """An outage is over, so the steps that it has delayed are due."""
        record, due_s = self.record, now_s + _RETURN_S * draw
        if record.failures and not record.is_refused:
            record.due_s = min(record.due_s, due_s)
        for entry in record.entries:
            if entry.is_in_outage:
                entry.due_s = min(entry.due_s, due_s)

    def _doubt_token(self, now_s: float) -> None:
        """OpenBao denies a revoked token in the same words as a missing right. A renewal tells them apart."""
        record, token = self.record, self.record.token
        if (
            token is not None
            and self._renews(token)
            and now_s - (record.token_ends_s - token.duration_s) > _FRESH_S
        ):
            record.due_s = min(record.due_s, now_s)

    def _secret_failed(self, entry: Entry, failure: Failure, now_s: float, draw: float) -> None:
        entry.failures += 1
        entry.problem, entry.is_in_outage = str(failure), failure.is_outage
        if not failure.is_outage and entry.ends_s == inf:
            # it was deleted or forbidden; a password or certificate that was issued works until its end
            entry.fetched = None
        retry_s = SECRET_RETRY_S if self.record.needs_token else ISSUE_RETRY_S
        entry.due_s = now_s + _backoff_s(retry_s, entry.failures, entry.ends_s - now_s, draw)

    def _token_is_gone(self, now_s: float) -> None:
        record = self.record
        logs_in = record.token is not None and self._renews(record.token)
        record.token, record.due_s = None, now_s + _INTERVAL_MIN_S if logs_in else inf
        record.problem = (
            "" if logs_in else "the token has expired, and the task gets a new one when it restarts"
        )

    def _renews(self, token: Lease) -> bool:
        return token.is_renewable and not self._may_expire

    def _token_lasts(self, duration_s: float, now_s: float) -> None:
        record = self.record
        assert record.token is not None
        record.token_ends_s = now_s + (duration_s or inf)
        record.due_s = (
            now_s + max(_INTERVAL_MIN_S, (duration_s or inf) / 2) if self._renews(record.token) else inf
        )
        record.logs_in, record.failures, record.problem, record.is_refused = False, 0, "", False
        # Vault answers again
        for entry in record.entries:
            if entry.is_in_outage:
                entry.due_s = min(entry.due_s, now_s)

    def _succeeded(self, entry: Entry, now_s: float, wait_s: float) -> None:
        record = self.record
        if entry.is_in_outage and record.failures and not record.is_refused:
            # Vault answers again
            record.due_s = min(record.due_s, now_s)
        entry.due_s = now_s + max(_INTERVAL_MIN_S, wait_s)
        entry.failures, entry.problem, entry.is_in_outage = 0, "", False


def _backoff_s(retry_s: tuple[float, float], failures: int, left_s: float, draw: float) -> float:
    """The wait before the next try. While the token or lease has time `left_s`, it gets several more tries."""
    wait_s = min(retry_s[1], retry_s[0] * 2.0 ** min(failures - 1, 30) * (1 + 0.25 * draw))
    return min(wait_s, max(_INTERVAL_MIN_S, left_s / 3)) if left_s > 0 else wait_s
