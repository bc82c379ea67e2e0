"""Messages about the environment of a job; daemon/model/releases/env_overrides.py explains it. Pure."""

from daemon.api.access import InNamespace
from daemon.api.base import Answer, Query, Write
from daemon.api.jobs import JobRegisterResponse
from daemon.api.operation import Kind, Operation
from daemon.model.base import Wire


class EnvChangeRequest(Write, frozen=True, kw_only=True):
    """Set and unset overrides at once."""

    job_id: str
    #: "": the job's services that have an `env_file`.
    group: str = ""
    values: dict[str, str] = {}
    unset: tuple[str, ...] = ()
    #: the job need not exist. Otherwise a mistyped name would leave the real job with its old password.
    is_new_job: bool = False

    @property
    def names(self) -> list[str]:
        return sorted(self.values)

    def __repr__(self) -> str:
        """Without the values."""
        return f"EnvChangeRequest({self.job_id})"


class EnvChangeResponse(JobRegisterResponse, frozen=True, kw_only=True):
    """Without `eval_id`, no rollout begins."""

    is_changed: bool = False
    #: an earlier request has made the same change, and that has not succeeded so far. Follow `version`.
    is_unproven: bool = False
    job_exists: bool = True
    #: the job is periodic or parameterized, so nothing restarts.
    is_for_launches: bool = False
    #: the groups whose environment has changed.
    groups: tuple[str, ...] = ()


class EnvListRequest(Query, frozen=True, kw_only=True):
    job_id: str
    #: "": all groups.
    group: str = ""


class EnvRevealRequest(Write, frozen=True, kw_only=True):
    """As EnvListRequest. It is a write so that the audit log has it."""

    job_id: str
    group: str = ""


class EnvEntry(Wire, frozen=True, kw_only=True):
    """An encrypted variable of one group."""

    name: str
    #: "": an override for a job that does not exist yet.
    group: str = ""
    #: False: it comes from the job's file.
    is_override: bool = False
    hides_file: bool = False
    #: it is an override of this group alone, and not of the whole job.
    is_for_group: bool = False
    #: None: it was not asked for.
    value: str | None = None

    def __repr__(self) -> str:
        """Without the value."""
        return f"EnvEntry({self.name})"


class EnvListResponse(Answer, frozen=True, kw_only=True):
    """By name and group."""

    entries: tuple[EnvEntry, ...] = ()
    #: the names for which a `${NAME}` of the job would get a value.
    variables: tuple[str, ...] = ()
    #: those whose values stay if a command does not find them.
    env_files: tuple[str, ...] = ()
    job_exists: bool = True


# fmt: off
ENV_CHANGE = Operation(
    "Env.Change", EnvChangeRequest, EnvChangeResponse, Kind.WRITE,
    needs=InNamespace("register-job"), http="PUT /v1/job/{job_id}/env")
ENV_LIST = Operation(
    "Env.List", EnvListRequest, EnvListResponse, Kind.READ,
    needs=InNamespace("read-job"), http="GET /v1/job/{job_id}/env")
ENV_REVEAL = Operation(
    "Env.Reveal", EnvRevealRequest, EnvListResponse, Kind.IDEMPOTENT,
    needs=InNamespace("register-job"), http="PUT /v1/job/{job_id}/env/reveal")
