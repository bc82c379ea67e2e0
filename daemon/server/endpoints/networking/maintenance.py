"""Job.SetMaintenance and Job.SetOutagePage."""

from ipaddress import ip_network

from daemon.api import catalog as api
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import Job
from daemon.model.networking.maintenance import ALLOWED_MAX, PAGE_BYTES_MAX, Maintenance
from daemon.model.wording import some_names
from daemon.rpc.dispatch import Call, handles
from daemon.server.endpoints.base import Endpoints
from daemon.state.commands import MaintenancePut, OutagePagePut


def _checked_page(page: str) -> str:
    """Raises: InvalidInput."""
    if len(page.encode()) > PAGE_BYTES_MAX:
        raise InvalidInput(
            f"a page can have at most {PAGE_BYTES_MAX // 1024} KiB; load its images from another host"
        )
    return page


def _checked_networks(texts: tuple[str, ...]) -> tuple[str, ...]:
    """Raises: InvalidInput."""
    if len(texts) > ALLOWED_MAX:
        raise InvalidInput(f"at most {ALLOWED_MAX} networks can be allowed")
    networks = []
    for text in texts:
        try:
            networks.append(str(ip_network(text)))
        except ValueError:
            raise InvalidInput(f"{text[:100]!r} is not an address, or a network such as 10.0.0.0/8") from None
    return tuple(networks)


class MaintenanceEndpoints(Endpoints):
    """The handlers."""

    @handles(api.JOB_MAINTENANCE)
    async def maintenance(self, request: api.MaintenanceRequest, call: Call) -> api.Empty:
        """Begin, change or end a job's maintenance. Raises: InvalidInput, Conflict."""
        job = call.target
        maintenance = None
        if request.enabled:
            maintenance = Maintenance(
                page=_checked_page(request.page), allow=_checked_networks(request.allow)
            )
            self._check_effect(job)
        elif request.page or request.allow:
            raise InvalidInput("a page and allowed networks need Enabled")
        now_ns = self._context.clock.now_ns()
        return await self._commit(
            MaintenancePut(time_ns=now_ns, namespace=job.namespace, job_id=job.id, maintenance=maintenance)
        )

    @handles(api.JOB_OUTAGE_PAGE)
    async def outage_page(self, request: api.OutagePageRequest, call: Call) -> api.Empty:
        """Set or remove the page for a job's routes without an instance. Raises: InvalidInput, Conflict."""
        job = call.target
        if page := _checked_page(request.page):
            self._check_effect(job)
        now_ns = self._context.clock.now_ns()
        return await self._commit(
            OutagePagePut(time_ns=now_ns, namespace=job.namespace, job_id=job.id, page=page)
        )

    def _check_effect(self, job: Job) -> None:
        """Raises Conflict if some visitors would not get the page."""
        if not job.claims:
            raise Conflict(f'job "{job.id}" has no route, so nobody would see the page')
        state = self._context.state
        approved = filter(None, map(state.node, state.routes.settings.approved))
        if old := [node.name for node in approved if node.feature_level < MaintenancePut.since]:
            raise Conflict(
                f"the ingress node {some_names(old)} would ignore the page; upgrade it, or run "
                "`encamp ingress approve -revoke NODE`"
            )
