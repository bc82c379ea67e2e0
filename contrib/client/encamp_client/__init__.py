"""Runs jobs and batch work on an encamp cluster. `encamp help python` is the manual."""

from .client import Client
from .errors import EncampError, InvalidInput, JobFailed, NotFound, PermissionDenied, Unavailable, WaitTimeout
from .model import Failure, Job, Status
from .outcomes import Outcome

__all__ = [
    "Client",
    "EncampError",
    "Failure",
    "InvalidInput",
    "Job",
    "JobFailed",
    "NotFound",
    "Outcome",
    "PermissionDenied",
    "Status",
    "Unavailable",
    "WaitTimeout",
]
