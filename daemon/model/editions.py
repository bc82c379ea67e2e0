"""Editions: the rules by which the Compose project of a job was converted. Pure."""

from daemon.model.job import COMPOSE_META, Job

#: the edition with exact releases and encrypted values. Commands before RELEASES_SINCE read it as edition 1.
RELEASES_EDITION = 3
RELEASES_SINCE = 6


def edition_of(job: Job) -> int:
    """A job that records none has edition 1."""
    recorded = job.meta.get(COMPOSE_META, "")
    is_number = recorded.isascii() and recorded.isdecimal() and len(recorded) < 10
    return int(recorded) if is_number else 1
