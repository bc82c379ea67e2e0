"""What a new version of a job means for the routes of an older one. Pure.

Theory: routes have no names, so an edit looks like a removal and an addition. The successor of a route is the one for
the same requests, or else one that is new and belongs to the same service. A route with a successor stays while its
instances serve it, with the protection of both. One without a successor ends at once.

The log entry of an automatic revert uses `remains_of`, so a change of its results needs a new feature level.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from daemon.model.job import Job, TaskGroup
from daemon.model.networking.route import Claim, Route


def lost_hosts_warning(old: Job, new: Job) -> str:
    """ "": the new version serves all host names of the old one."""
    lost = {claim.route.host for claim in old.claims} - {claim.route.host for claim in new.claims}
    return f'"{new.id}" will no longer serve {", ".join(sorted(lost))}' if lost else ""


def exposed_routes(old: Job, new: Job) -> list[Route]:
    """The routes at which everybody could request what the old job protects, and which do not say `public`.

    A removed route is among them if a shorter path takes its requests. The `public` of that path says nothing of them.
    """
    changes = RouteChanges(old, new)
    exposed = {}
    for claim in (claim for claim in changes.old.values() if claim.route.is_protected):
        successor = changes.successor(claim)
        if successor is not None and not (successor.route.is_protected or successor.route.public):
            exposed[successor.route.id] = successor.route
        above = None if claim.route.id in changes.new else covering_claim(changes.new, claim.route)
        if above is not None and not above.route.is_protected:
            exposed[claim.route.id] = claim.route
    return list(exposed.values())


class RouteChanges:
    """Compares the routes of two versions, or of two jobs."""

    def __init__(self, old: Job, new: Job) -> None:
        self.old = {claim.route.id: claim for claim in old.claims if not claim.redirect_to}
        self.new = {claim.route.id: claim for claim in new.claims if not claim.redirect_to}
        self._added = [claim for route_id, claim in self.new.items() if route_id not in self.old]
        self._old_services = _services(old)
        self._new_services = _services(new)

    def successor(self, old: Claim) -> Claim | None:
        """None if the route was removed."""
        if old.route.id in self.new:
            return self.new[old.route.id]
        candidates = [new for new in self._added if self.is_same_service(old, new)]
        # the same path on another host, or else the most general one
        candidates.sort(key=lambda new: (new.route.path != old.route.path, len(new.route.path)))
        return next(iter(candidates), None)

    def is_same_service(self, old: Claim, new: Claim) -> bool:
        """Also if the service, its task or its group was renamed."""
        if _service(old) == _service(new):
            return True
        return _service(old) not in self._new_services and _service(new) not in self._old_services

    def remains_of(self, old: Claim) -> list[Route]:
        """An old route with the restrictions of the new version, followed by the newly protected paths below it."""
        successor = self.successor(old)
        if successor is None:
            # without the route, its requests would reach the old instances unprotected
            is_exposed = old.route.is_protected and covering_claim(self.new, old.route) is not None
            return [old.route] if is_exposed else []
        routes = [with_protection(old.route, preferred=successor.route)]
        for new in self._added:
            is_related = new.route.host in (old.route.host, successor.route.host)
            below = replace(old.route, path=new.route.path, strip_path=False, redirect_from=())
            if is_related and new.route.is_protected and self.covering(below) == old:
                routes.append(with_protection(below, preferred=new.route))
        return routes

    def covering(self, route: Route) -> Claim | None:
        """The old route that had the requests of a route that is new."""
        return None if route.id in self.old else covering_claim(self.old, route)


def covering_claim(claims: dict[str, Claim], route: Route) -> Claim | None:
    """The claim that would get the requests of the route without it. `claims`: by the id of their route."""
    above = [claim for route_id, claim in claims.items() if route.id.startswith(f"{route_id}/")]
    return max(above, key=lambda claim: len(claim.route.path), default=None)


def with_protection(route: Route, *, preferred: Route) -> Route:
    """The route with the `allow` and `basic_auth` of the other one, where that has any."""
    return replace(
        route,
        allow=preferred.allow or route.allow,
        basic_auth=preferred.basic_auth or route.basic_auth,
        public=route.public and not preferred.is_protected,
    )


def with_former_protection(route: Route, former: Route) -> Route:
    """A new route for old instances, which may rely on a protection that the new version has dropped."""
    return with_protection(route, preferred=with_protection(former, preferred=route))


def successor_groups(old: Job, name: str, new: Job) -> list[TaskGroup]:
    """The other groups that take over routes of an old group."""
    before = old.group(name)
    if before is None or not before.routed:
        return []
    changes = RouteChanges(old, new)
    successors = (changes.successor(claim) for claim in changes.old.values() if claim.group == name)
    names = {claim.group for claim in successors if claim is not None} - {name}
    return [group for group in new.task_groups if group.name in names]


def handover_obstacle(old: Job, group: TaskGroup, new: Job) -> str:
    """Why an old group cannot serve its routes until their new groups do; "" if it can."""
    successors = successor_groups(old, group.name, new)
    for successor in successors:
        # they could wait for each other
        if successor_groups(old, successor.name, new):
            return f'group "{successor.name}" passes routes on as well'
    shared = shared_resource(group, successors)
    remaining = new.running_group(group.name)
    if remaining is not None and shared_resource(remaining, successors) == shared:
        return ""  # the new version runs them side by side too
    return shared and f"both use {shared}"


def shared_resource(group: TaskGroup, others: Iterable[TaskGroup]) -> str:
    """What keeps a group from running beside any of the others; "" if nothing does."""
    return next(filter(None, (_shared_resource(group, other) for other in others)), "")


def _shared_resource(group: TaskGroup, other: TaskGroup) -> str:
    if ports := _static_ports(group) & _static_ports(other):
        return f"the static port {min(ports)}"
    for volume in group.volumes.values():
        for rival in other.volumes.values():
            source = volume.source or volume.name
            if source == (rival.source or rival.name) and not (volume.read_only and rival.read_only):
                return f'the volume "{source}"'
    return "host paths" if group.sticky_node and other.sticky_node else ""


def _static_ports(group: TaskGroup) -> set[int]:
    return {port.value for network in group.networks for port in network.reserved_ports}


def _service(claim: Claim) -> tuple[str, str]:
    return claim.group, claim.service


def _services(job: Job) -> set[tuple[str, str]]:
    return {(group.name, service.name) for group in job.task_groups for service in group.all_services}
