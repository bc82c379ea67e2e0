"""Submission: a job on its way through the steps of admission, which `endpoints/jobs/admission.py` lists."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from enum import IntEnum, auto
from typing import TYPE_CHECKING

from daemon.api.jobs import JobRegisterRequest, JobRequest
from daemon.api.rights import Rights
from daemon.jobspec.validate import SoundJobs
from daemon.model.job import Job
from daemon.model.releases.enclosure import Enclosure
from daemon.model.security.acl import Workload
from daemon.model.security.vault import VaultSettings
from daemon.rpc.dispatch import Call
from daemon.server.context import ServerContext
from daemon.state.state import State

if TYPE_CHECKING:
    from daemon.server.variables.encrypted_values import EncryptedValues


# IntEnum, because a plain Enum is slow to hash
class Purpose(IntEnum):
    """What the caller wants done with the job."""

    REGISTER = auto()
    VALIDATE = auto()
    PLAN = auto()
    #: a plan that only compares, as `encamp apply` asks for.
    DIFF = auto()
    REVERT = auto()
    SCALE = auto()


class Feature(IntEnum):
    """Something that only some submissions have, and that some steps are about."""

    #: a version of the job is stored.
    UPDATE = auto()
    #: container images, artifacts or a workspace.
    IMAGES_OR_FILES = auto()
    NETWORK = auto()
    SERVICES = auto()
    #: templates, or `secret` or `vault` blocks.
    SECRETS = auto()
    VOLUMES = auto()
    DATABASE = auto()


class RevertWithValues(JobRequest, frozen=True, kw_only=True):
    """For a revert that also brings back the values of the earlier version. Only the servers make it."""


class RehearsedUpgrade(JobRegisterRequest, frozen=True, kw_only=True):
    """Only a copy gets this version, so the job loses nothing by it. Only the servers make it."""


@dataclass(frozen=True)
class AdmissionParts:
    """What steps need of the server, besides its context."""

    vaults: Mapping[str, VaultSettings]
    rights_of_task: Callable[[Workload], Rights]
    #: takes its accessor id.
    rights_of_token: Callable[[str], Rights]
    encrypted_values: EncryptedValues
    sound_jobs: SoundJobs = field(default_factory=SoundJobs)


@dataclass
class Submission:
    """For a revert, the request's job is the earlier version; for scaling, the current one with the new count."""

    purpose: Purpose
    request: JobRequest
    call: Call
    context: ServerContext
    parts: AdmissionParts
    #: as the steps so far have left it.
    job: Job
    #: as its author has written it for this region, with defaults. It is set by one of the first steps.
    written: Job | None = None
    #: all that the checks so far have found.
    problems: list[str] = field(default_factory=list)
    #: those of them that concern the limits of a namespace, which the audit log records.
    limits: list[str] = field(default_factory=list)

    @property
    def state(self) -> State:
        return self.context.state

    @property
    def enclosure(self) -> Enclosure:
        """What the command has sent inside the job."""
        return self.request.job.enclosure or Enclosure()

    @property
    def unset(self) -> set[str]:
        """The names whose values the caller lets go."""
        return {*self.request.unset, *(self.enclosure.unset or ())}

    @property
    def current(self) -> Job | None:
        """The stored version that the job would replace."""
        return self.state.job(self.job.namespace, self.job.id)

    @property
    def features(self) -> frozenset[Feature]:
        features = set() if self.current is None else {Feature.UPDATE}
        for group in self.job.task_groups:
            if group.networks:
                features.add(Feature.NETWORK)
            if group.services:
                features.add(Feature.SERVICES)
            if group.volumes:
                features.add(Feature.VOLUMES)
            if group.postgres is not None:
                features.add(Feature.DATABASE)
            for task in group.tasks:
                if "image" in task.config or task.image_pin or task.artifacts or task.workspace:
                    features.add(Feature.IMAGES_OR_FILES)
                if task.services:
                    features.add(Feature.SERVICES)
                if task.templates or task.secrets or task.vault:
                    features.add(Feature.SECRETS)
        return frozenset(features)
