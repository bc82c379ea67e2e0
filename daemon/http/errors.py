"""The status and the body of an answer that reports an error. Pure.

Theory: programs match on some of Nomad's texts, so those are the body, and encamp's own explanation is in the header
`X-Encamp-Reason`. An error names its cause in the detail `reason`; no code depends on the text of a message.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from daemon.model import suggestions
from daemon.model.errors import (
    Conflict,
    EncampError,
    InvalidInput,
    NotFound,
    PermissionDenied,
)
from daemon.model.server import ServerHealth, upgrade_advice

#: the text of the routes that a node answers.
UNKNOWN_ALLOCATION = 'Unknown allocation "{id}"'
OUTCOME_UNKNOWN = "a change may or may not have taken effect: check before you repeat it"
_STATUS = {"not_found": 404, "denied": 403, "invalid": 400, "conflict": 409}
#: `reason` of an error -> Nomad's status and text. The text may use the other details, and `{message}`.
_REASONS = {
    **dict.fromkeys(("http_closed", "needs_tls", "needs_key"), (403, "Permission denied: {message}")),
    "management_upload": (400, "cannot upload management tokens"),
    "acl_disabled": (400, "ACL support disabled"),
    "too_many": (429, "{message}"),
    **dict.fromkeys(("disk_full", "missing_blobs"), (500, "{message}")),
    "no_region": (500, "No path to region"),
    "no_scaled_group": (400, 'task group "{group}" specified for scaling does not exist in job'),
    "count_too_high": (400, "group count was greater than scaling policy maximum: {count} > {limit}"),
    "count_too_low": (400, "group count was less than scaling policy minimum: {count} < {limit}"),
    "scaled_in_deployment": (400, "job scaling blocked due to active deployment"),
    "other_version": (500, "Current job has version {version}; enforcing version {enforced}"),
    "current_version": (500, "can't revert to current version"),
    "not_periodic": (500, "can't force launch non-periodic job"),
    "meta_missing": (500, "Dispatch did not provide required meta keys: [{keys}]"),
    "meta_unknown": (500, "Dispatch request included unpermitted metadata keys: [{keys}]"),
    "no_task": (400, 'unknown task name "{task}"'),
    "no_action": (400, "{message}"),
    "short_search": (500, "{message}"),
    "no_log": (404, 'task "{task}" not started yet. No logs available'),
    "default_namespace": (500, "can not delete default namespace"),
    "namespace_has_allocs": (500, 'namespace "{namespace}" has non-terminal allocations'),
    "pool_has_nodes": (500, 'node pool "{node_pool}" has nodes'),
    "pool_has_jobs": (500, 'node pool "{node_pool}" has non-terminal jobs'),
    "variable_path": (400, "invalid path: {message}"),
    "variable_items": (400, "variable missing required Items object"),
}


class HttpError(Exception):
    """An answer that reports an error."""

    def __init__(self, status: int, text: str, reason: str = "", *, cause: str = "") -> None:
        """`reason` is for people, and `cause` for programs."""
        super().__init__(text)
        self.status = status
        self.text = text
        self.reason = reason
        self.cause = cause

    def in_namespace(self, namespace: str) -> HttpError:
        """The same error, whose suggested commands work in the namespace of the request."""
        if namespace == "*":
            return self
        text = suggestions.in_namespace(self.text, namespace)
        reason = suggestions.in_namespace(self.reason, namespace)
        return HttpError(self.status, text, reason, cause=self.cause)

    @property
    def headers(self) -> dict[str, str]:
        """The explanation, if the body is not one, and the name of the cause."""
        headers = {"X-Encamp-Reason": one_line(self.reason), "X-Encamp-Cause": self.cause}
        return {name: value for name, value in headers.items() if value}


def http_error(error: EncampError, missing: str = "") -> HttpError:
    """What a client gets for an error. `missing`: Nomad's text for an object that does not exist."""
    cause = error.details.get("reason", "")
    if cause in _REASONS:
        status, template = _REASONS[cause]
        return HttpError(
            status, template.format(message=error.message, **error.details), error.message, cause=cause
        )
    if "unknown_method" in error.details:
        return not_upgraded()
    if error.details.get("lost"):
        return HttpError(503, f"{error.message}; {OUTCOME_UNKNOWN}")
    if isinstance(error, PermissionDenied):
        return HttpError(403, "Permission denied", error.message)
    if isinstance(error, NotFound) and missing:
        return HttpError(404, missing, error.message)
    if error.code in _STATUS:
        return HttpError(_STATUS[error.code], error.message)
    # as in Nomad, status 500 does not say whether the same request may succeed later
    return HttpError(500, error.message, cause=error.code)


def not_upgraded(servers: tuple[ServerHealth, ...] = ()) -> HttpError:
    """For an operation that a server does not know. Clients would take status 404 for a deletion."""
    return HttpError(501, f"a server does not support this request yet; {upgrade_advice(servers)}")


@contextmanager
def refusals_as(status: int) -> Iterator[None]:
    """Gives Nomad's status to the servers' refusals of wrong input and of conflicts. Raises: HttpError."""
    try:
        yield
    except (InvalidInput, Conflict) as error:
        found = http_error(error)
        raise HttpError(status, found.text, found.reason) from error


def one_line(text: str) -> str:
    """A message as the value of a header."""
    return " ".join(text.encode("unicode_escape").decode()[:2000].split())
