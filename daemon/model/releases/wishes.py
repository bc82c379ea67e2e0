"""Adds to a job's enclosure what its submitter wishes, and consents to. Pure."""

from collections.abc import Container, Iterable
from typing import Any

from msgspec.structs import replace

from daemon.model.job import Job
from daemon.model.releases.enclosure import Enclosure
from daemon.model.releases.history import ReleaseWish


def with_wish(job: Job, **fields: Any) -> Job:
    """The job with these fields of its `ReleaseWish`."""
    enclosure = job.enclosure or Enclosure()
    wish = replace(enclosure.release or ReleaseWish(), **fields)
    return replace(job, enclosure=replace(enclosure, release=wish))


def unset_in(job: Job) -> tuple[str, ...]:
    return (job.enclosure or Enclosure()).unset or ()


def with_unset(job: Job, names: Iterable[str]) -> Job:
    unset = tuple(sorted({*unset_in(job), *names}))
    return replace(job, enclosure=replace(job.enclosure or Enclosure(), unset=unset)) if unset else job


def with_meant(job: Job, names: Container[str]) -> Job:
    """The job, whose values of these names need no further consent."""
    wish = (job.enclosure or Enclosure()).release
    if wish is None:
        return job
    return with_wish(job, sources={name: each for name, each in wish.sources.items() if name not in names})
