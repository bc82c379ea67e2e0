"""Who has which host names, and which nodes may serve them. Pure.

Theory: the latest version of a job claims requests. A stopped job claims none, but keeps its host names for its
namespace. Two jobs claim the same requests only while one of them replaces the other.
"""

from collections.abc import Callable, Collection, Iterable, Iterator

from msgspec.structs import replace

from daemon.model.job import Job
from daemon.model.networking.ingress import IngressSettings
from daemon.model.networking.maintenance import Maintenance
from daemon.model.networking.route import Claim, Route
from daemon.model.networking.route_changes import RouteChanges
from daemon.model.networking.service import Service
from daemon.model.node import Node
from daemon.model.security.join_token import hash_secret
from daemon.state.tables import Tables


def proof_of(node: Node) -> str:
    return hash_secret(node.secret_id.encode()).hex()


class Routes:
    """A view of the tables."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables
        self.settings = tables.ingress.get("") or IngressSettings()
        self.certificates = tables.certificates
        #: of the jobs that have routes, including stopped ones.
        self.claims = tables.job_index.claims

    def is_approved(self, node: Node) -> bool:
        proof = self.settings.approved.get(node.id, "")
        key = self._tables.keys.get(proof)
        return proof == proof_of(node) or (key is not None and key.node_id == node.id)

    def maintenance(self, namespace: str, job_id: str) -> Maintenance | None:
        row = self._tables.job_pages.get((namespace, job_id))
        return row.maintenance if row is not None else None

    def others(self, claim: Claim) -> Iterator[Claim]:
        """The claims of others on the same host name."""
        host, ui = claim.route.host, self.settings.ui
        if ui is not None and ui.host == host and claim.job_id:
            yield Claim(ui)
        for key in sorted(self._tables.job_index.hosts.get(host, set()) - {(claim.namespace, claim.job_id)}):
            yield from (each for each in self.claims[key] if each.route.host == host)

    def conflicts(self, claims: Iterable[Claim], replaces: Collection[str] = ()) -> list[str]:
        """Why these claims cannot be granted. No message names another namespace.

        `replaces`: the jobs that hand their routes over.
        """
        found = []
        for claim in claims:
            for other in self.others(claim):
                job = self._tables.jobs.get((other.namespace, other.job_id))
                if other.namespace != claim.namespace:
                    owner = "the web UI" if job is None else "another namespace" if claim.job_id else "a job"
                    hint = ", until a stopped job there is purged" if job is not None and job.stop else ""
                    found.append(f"route: the host name {claim.route.host} belongs to {owner}{hint}")
                elif other.route.id == claim.route.id and job is not None and not job.stop:
                    if job.id in replaces or self._is_granted(claim):
                        continue
                    found.append(
                        f"route: job {job.id!r} has the requests for {claim.route.id}; stop it, or use another "
                        f"host or path"
                    )
        return list(dict.fromkeys(found))

    def _is_granted(self, claim: Claim) -> bool:
        """Whether its job has these requests already."""
        job = self._tables.jobs.get((claim.namespace, claim.job_id))
        if job is None or job.stop:
            return False
        return any(own.route.id == claim.route.id for own in self.claims.get(job.key, ()))

    def without_conflicts(self, job: Job) -> Job:
        """An earlier version without the routes that others have taken since."""
        if not self.conflicts(job.claims):
            return job
        return _with_routes(
            job, lambda route: [] if self.conflicts(Claim(route, *job.key).with_redirects()) else [route]
        )


def with_restrictions(stable: Job, failed: Job) -> Job:
    """The version for an automatic revert, which must not open what the failed version has protected or removed."""
    if stable.claims == failed.claims:
        return stable
    changes = RouteChanges(stable, failed)
    return _with_routes(stable, lambda route: changes.remains_of(changes.old[route.id]))


def _with_routes(job: Job, replacements: Callable[[Route], list[Route]]) -> Job:
    def changed(service: Service) -> Service:
        return replace(service, routes=tuple(new for old in service.routes for new in replacements(old)))

    groups = []
    for group in job.task_groups:
        tasks = tuple(replace(task, services=tuple(map(changed, task.services))) for task in group.tasks)
        groups.append(replace(group, services=tuple(map(changed, group.services)), tasks=tasks))
    return replace(job, task_groups=tuple(groups))
