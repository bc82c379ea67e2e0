"""Reads the private network from the state. Pure."""

from daemon.model.enums import JobStatus
from daemon.model.job import Job
from daemon.model.networking.private_network import Member, NetworkSettings, Sighting, supersedes
from daemon.state.job_index import JobKey
from daemon.state.tables import Tables


class PrivateNetworkView:
    """A view of the tables."""

    def __init__(self, tables: Tables) -> None:
        self._tables = tables

    @property
    def settings(self) -> NetworkSettings | None:
        """None while the network is off."""
        enabled = self._tables.network.get("")
        return enabled.settings if enabled is not None else None

    def member(self, node_id: str) -> Member | None:
        return self._tables.network_members.get(node_id)

    def subnet_of(self, node_id: str) -> str:
        """The addresses of the node's allocations; "" if it is no member."""
        member, settings = self.member(node_id), self.settings
        return str(settings.part(member.peer.slot)) if member and settings else ""

    def members(self) -> list[Member]:
        return sorted(self._tables.network_members.values(), key=lambda member: member.peer.slot)

    def jobs(self) -> list[Job]:
        """The jobs that have not ended, and whose latest version has a group in the network."""
        jobs = map(self._tables.jobs.get, sorted(self._tables.job_index.private))
        return [job for job in jobs if job is not None and not job.stop and job.status is not JobStatus.DEAD]

    def users(self) -> set[JobKey]:
        """The same, and the jobs of which a running node still has an allocation in it."""
        users = {(job.namespace, job.owner_id) for job in self.jobs()}
        for member in self.members():
            if self._is_running(member.peer.node_id):
                attached = (attachment for attachment in member.attachments if not attachment.is_guest)
                users.update((attachment.namespace, attachment.job_id) for attachment in attached)
        return users

    def is_news(self, node_id: str, sighting: Sighting) -> bool:
        """Whether a sighting of this node takes the place of the stored one."""
        member = self.member(node_id)
        if member is None or node_id == sighting.observer_id:
            return False
        stored = member.peer.sighting
        has_observer = stored is not None and self.member(stored.observer_id) is not None
        return supersedes(sighting, stored, has_observer=has_observer)

    def _is_running(self, node_id: str) -> bool:
        node = self._tables.nodes.get(node_id)
        return node is not None and not node.lost
