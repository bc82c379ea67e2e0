"""Commands about rehearsals. Pure."""

from daemon.model.job import Job
from daemon.model.releases.encrypted_env import EncryptedValue
from daemon.model.releases.rehearsal import Rehearsal, Stage
from daemon.model.scheduling.evaluation import Evaluation
from daemon.model.storage.volume import DynamicVolume
from daemon.state.commands.base import Command


class RehearsalBegin(Command, frozen=True, kw_only=True):
    """Store a rehearsal with all that it must delete again: its stopped copy, and that one's volumes and values."""

    rehearsal: Rehearsal
    copy: Job
    volumes: tuple[DynamicVolume, ...] = ()
    values: tuple[EncryptedValue, ...] = ()


class RehearsalUpdate(Command, frozen=True, kw_only=True):
    """Replace a rehearsal that is still at the stage `before`. With an evaluation, its copy starts."""

    rehearsal: Rehearsal
    before: Stage
    evaluation: Evaluation | None = None


class RehearsalsSchedule(Command, frozen=True, kw_only=True):
    """Count a job's schedules from this time of day on. A job that is gone loses its history."""

    namespace: str
    job_id: str
    schedules: tuple[tuple[str, str], ...] = ()
    day_ns: int = 0
    refusal: str = ""
