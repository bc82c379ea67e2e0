"""The text of each error is encamp's own explanation."""

from __future__ import annotations

from .model import Status


class EncampError(Exception):
    """The base of all errors of this package. `cause`: the servers' name for the cause, if they give one."""

    def __init__(self, message: object, *, cause: str = "") -> None:
        super().__init__(message)
        self.cause = cause


class InvalidInput(EncampError):
    """The request was refused, and repeating it will not help."""


class NotFound(EncampError):
    """There is no such job, namespace or context."""


class PermissionDenied(EncampError):
    """The token lacks a right."""


class Unavailable(EncampError):
    """No server can be reached or trusted, or the cluster has no leader."""


class _WithStatus(EncampError):
    def __init__(self, status: Status) -> None:
        super().__init__(status)
        self.status = status


class JobFailed(_WithStatus):
    """A job has ended, and not all of it has succeeded."""


class WaitTimeout(_WithStatus):
    """A job has not ended in time. It continues."""
