"""The proxy of an ingress node. It has the routes that its agent has last received, also while that agent is away."""

import asyncio

from daemon.api import catalog as api
from daemon.model.errors import EncampError
from daemon.model.networking.ingress import ErrorRate, FrontPage, IngressReport, ProbeResult
from daemon.model.policies import SECOND

_WAIT_S = 10
_PROBING_S = 0.25


class SimProxy:
    def __init__(self, node, services=()):
        """`services`: the upstreams that the node has in the mesh."""
        self.name = node.name
        self._world = node.world
        self._identity = node.identity
        self._frontends = ()
        self._pools = {}
        self._first_probes = ()
        self._departing = ()
        self._awaited = ()
        #: its probes reach no instance.
        self.is_behind_firewall = False
        self.services = services
        self.endpoints = {}

    def mesh_targets(self, service):
        """The tasks that a connection through the mesh may lead to."""
        tasks = (
            self._world.port_owners.get((each.host, each.port)) for each in self.endpoints.get(service, ())
        )
        return [task for task in tasks if task is not None]

    async def follow(self, client):
        """Runs in the agent's process, like `watch` in daemon/node/ingress.py."""
        table = api.IngressWatchResponse()
        while True:
            results = {probe.id: self._probe(probe.instance) for probe in self._first_probes}
            released = self._released()
            wait_s = _PROBING_S if results or len(released) < len(self._departing) else _WAIT_S
            request = api.IngressWatchRequest(
                node_id=self._identity.node_id,
                secret_id=self._identity.secret_id,
                config_version=table.config_version,
                pools_version=table.pools_version,
                report=IngressReport(
                    version=table.config_version,
                    first_probes=results,
                    front_pages=self._front_pages(),
                    error_rates=self._error_rates(),
                    released=released,
                    slow=self._slow(),
                ),
                max_query_time_ns=int(wait_s * SECOND),
            )
            try:
                table = await client.call(api.NODE_WATCH_INGRESS, request, timeout_s=_WAIT_S + 5)
            except EncampError:
                await asyncio.sleep(1.0)
                continue
            if table.config is not None:
                self._frontends = table.config.frontends
            if table.pools is not None:
                self._pools = table.pools
                self._first_probes = table.first_probes
                self._departing = table.departures
                self._awaited = table.awaited

    def _released(self):
        return tuple(
            each.receipt for each in self._departing if not any(map(self._is_in_use, each.instances))
        )

    def _is_in_use(self, instance):
        task = self._world.port_owners.get((instance.address, instance.port))
        is_listed = any(instance in pool for pool in self._pools.values())
        is_busy = task is not None and task.responds and self._world.loop.time() < task.busy_until_s
        return is_listed or is_busy or self._has_slow_request(instance)

    def _slow(self):
        return tuple(each.id for each in self._departing if any(map(self._has_slow_request, each.instances)))

    def _has_slow_request(self, instance):
        task = self._world.port_owners.get((instance.address, instance.port))
        return task is not None and task.responds and self._world.loop.time() < task.slow_until_s.get(self, 0)

    def _probe(self, instance):
        task = self._world.port_owners.get((instance.address, instance.port))
        if self.is_behind_firewall:
            return ProbeResult.UNREACHABLE
        if task is None:
            return ProbeResult.REFUSED
        return ProbeResult.RESPONDED if task.responds else ProbeResult.TIMED_OUT

    def _status(self, instance, key):
        """The status that a task's variable of this name says, 200 without one; 0: there is no response."""
        if instance is None or self._probe(instance) is not ProbeResult.RESPONDED:
            return 0
        return int(self._world.port_owners[instance.address, instance.port].config.env.get(key, 200))

    def _front_pages(self):
        return {
            probe.id: FrontPage(status=status, reference_status=self._status(probe.reference, "FRONT_PAGE"))
            for probe in self._first_probes
            if probe.front_page is not None and (status := self._status(probe.instance, "FRONT_PAGE"))
        }

    def _error_rates(self):
        """Visitors come all the time."""
        failing = ErrorRate(requests=100, errors=100, is_failing=True, error_ages_s=(30.0, 0.0))
        return {
            frontend.route.id: failing
            for frontend in self._frontends
            if {self._status(each, "OTHER_PAGES") for each in self._pools.get(frontend.pool, ())} == {500}
        }

    def frontend(self, host, path):
        """The one that gets a request, or None."""
        matching = [
            frontend
            for frontend in self._frontends
            if frontend.route.host == host and path.startswith(frontend.route.path)
        ]
        return max(matching, key=lambda frontend: len(frontend.route.path), default=None)

    def holds(self, host, path):
        """Whether a request waits for an instance, unless the route has lacked one for too long."""
        return not self.targets(host, path) and self.frontend(host, path).pool in self._awaited

    def targets(self, host, path):
        """The tasks that a request may be sent to: for each address, the last one that has listened there."""
        frontend = self.frontend(host, path)
        if frontend is None:
            return []
        if frontend.redirect_to:
            return self.targets(frontend.redirect_to, path)
        tasks = []
        for upstream in self._pools.get(frontend.pool, ()):
            task = self._world.port_owners.get((upstream.address, upstream.port))
            if task is None:
                self._world.violated(f"{host} leads to {upstream}, where nothing has ever listened")
            elif not upstream.is_canary:
                tasks.append(task)
        # ingress nodes probe the machines, and avoid those that are silent
        return [task for task in tasks if not task.machine.was_rebooted] or tasks
