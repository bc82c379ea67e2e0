"""The pages that visitors of a job's routes get in place of its own responses. Pure."""

from daemon.model.base import Wire

PAGE_BYTES_MAX = 64 * 1024
ALLOWED_MAX = 100


class Maintenance(Wire, frozen=True, kw_only=True):
    """While it lasts, the job's routes show a page although they may have instances."""

    #: HTML; "": the job's page for outages, or else a plain one.
    page: str = ""
    #: the networks whose clients still reach the instances.
    allow: tuple[str, ...] = ()


class JobPages(Wire, frozen=True, kw_only=True):
    """It belongs to no version of the job, so neither a deployment nor a revert changes it."""

    namespace: str
    job_id: str
    #: HTML for a route without an instance; "": a plain page.
    outage_page: str = ""
    maintenance: Maintenance | None = None

    @property
    def key(self) -> tuple[str, str]:
        return self.namespace, self.job_id
