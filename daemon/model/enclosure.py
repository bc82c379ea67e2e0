"""Enclosure: what a command sends inside a job, although it is no part of any version. Pure."""

from daemon.model.base import Wire


class Enclosure(Wire, frozen=True, kw_only=True):
    """Admission takes it out of the job."""

    #: the Compose file names a lower edition than the stored job has.
    lowers_edition: bool = False
