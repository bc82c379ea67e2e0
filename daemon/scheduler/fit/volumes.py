"""Host volumes that a group asks for: which nodes have them, and which claims must be met. Pure.

Theory: a static volume is a column of the fleet. A dynamic volume is a record with a node, and comes with the input. If
a node has both under one name, the static one is used. What applies to the whole group is an ordinary check. Three
things can differ per allocation: the number in the source of a `per_alloc` volume, unmet claims, and bindings. They
are checked for one allocation at a time. So is a request of the type `csi`, which gets a CSI volume (csi.py) if one
has its name, and else a host volume.
"""

import shlex
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial

import numpy as np

from daemon.fleet.columns import Mask
from daemon.fleet.deltas import VOLUME_READ_ONLY
from daemon.fleet.fleet import Fleet
from daemon.model.alloc import Allocation
from daemon.model.enums import JobType
from daemon.model.job import Job, TaskGroup, VolumeRequest
from daemon.model.scheduling.plan import EvalInput
from daemon.model.storage.local_data import may_have_anonymous_volume
from daemon.model.storage.volume import (
    READY,
    SINGLE_WRITER,
    STANDBY,
    Binding,
    DynamicVolume,
    VolumeClaim,
    anonymous_name,
    bindings_in_force,
    bound_id,
    modes,
    shut_out,
    source_of,
)
from daemon.scheduler.fit.csi import CSIVolumes
from daemon.scheduler.fit.distinct import DistinctHosts
from daemon.scheduler.fit.feasible import Check, holding, present


class GroupVolumes:
    """The volumes of one job's groups, as one plan uses them."""

    def __init__(self, input_: EvalInput, job: Job, fleet: Fleet, ended: Collection[str] = ()) -> None:
        """`ended`: the allocations that the plan stops in any case."""
        self._csi = CSIVolumes(input_.csi, fleet, ended) if input_.csi is not None else None
        self._allocs = input_.allocs
        self._founded = input_.founded
        self.job = job
        self.fleet = fleet
        self.writers = input_.writers
        self._volumes_by_name: dict[str, list[DynamicVolume]] = {}
        for volume in input_.volumes:
            self._volumes_by_name.setdefault(volume.name, []).append(volume)
        live = {alloc.id for alloc in input_.allocs if not alloc.terminal}
        self._claims = list(input_.claims)
        #: the claims on sticky volumes that no live allocation holds.
        self._unmet_claims = [claim for claim in self._claims if claim.alloc_id not in live]
        self._bindings = input_.bindings
        if input_.volumes:
            is_new = self.job.version == 0 and not (input_.allocs or input_.bindings)
            self._bindings += tuple(self._to_backed_up_volumes(is_new=is_new))
        self._bindings_cache: dict[str, dict[int, list[Binding]]] = {}

    def _to_backed_up_volumes(self, *, is_new: bool) -> Iterator[Binding]:
        """Bindings that lead new allocations to the anonymous volume that was created for its backups.

        On another node, they would write to a second one, which has none.
        """
        for group in self.job.task_groups:
            name = anonymous_name(self.job.id, group.name)
            volume = next((volume for volume in self._volumes_by_name.get(name, ()) if volume.backup), None)
            if volume is not None and (group.uses_private_network or (is_new and self.job.colocate)):
                bound = {binding.index for binding in self._bindings if binding.volume == name}
                for index in sorted(set(range(group.count)) - bound):
                    yield Binding(group=group.name, index=index, volume=name, node_id=volume.node_id)

    def nodes_with_data(self, group: TaskGroup) -> Mask:
        """Rows of the nodes that have one of the group's volumes, or to which it is bound."""
        mask = np.zeros(self.fleet.length, dtype=np.bool_)
        for request in group.volumes.values():
            if request.type != "csi":
                mask |= self._any_index_check(request, group.count if request.per_alloc else 1).mask
        for binding in bindings_in_force(self.job, group, self._bindings):
            mask |= self._binding_check(binding).mask
        return mask

    def needs_checks_per_alloc(self, group: TaskGroup) -> bool:
        """True when the feasible nodes can differ between the group's allocations."""
        # a binding ties the allocation with a certain index to the node that has its data
        is_bound = self._bindings and self._bindings_by_index(group)
        if is_bound and not self._shared_bindings(group):
            return True  # each allocation has its own bindings
        return any(each.per_alloc or each.sticky or each.type == "csi" for each in group.volumes.values())

    def _bindings_by_index(self, group: TaskGroup) -> dict[int, list[Binding]]:
        """By allocation index, the bindings that exclude more nodes than the group's other checks do."""
        if group.name not in self._bindings_cache:
            by_index = self._bindings_cache[group.name] = {}
            for binding in bindings_in_force(self.job, group, self._bindings):
                if not self._is_redundant(group, binding) and binding.index < group.count:
                    by_index.setdefault(binding.index, []).append(binding)
        return self._bindings_cache[group.name]

    def _is_redundant(self, group: TaskGroup, binding: Binding) -> bool:
        """Whether the group needs the binding's volume in any case, and only one node has a volume of that name."""
        name = binding.volume
        is_to_host_paths = not name
        is_required = not is_to_host_paths and name != anonymous_name(self.job.id, group.name)
        is_unique = len(self._volumes_by_name.get(name, ())) == 1 and not self._nodes_with_static(name).any()
        return is_required and is_unique

    def _shared_bindings(self, group: TaskGroup) -> list[Binding]:
        """The bindings that apply to all allocations of the group."""
        is_on_one_node = self.job.colocate or group.count == 1
        if not self._bindings or not is_on_one_node:
            return []
        bindings = (binding for of_index in self._bindings_by_index(group).values() for binding in of_index)
        one_per_place = {(binding.volume, binding.node_id): binding for binding in bindings}
        return list(one_per_place.values())

    def _binding_check(self, binding: Binding) -> Check:
        """The check that only the node of a binding passes."""
        mask = np.zeros(self.fleet.length, dtype=np.bool_)
        row = self.fleet.row_of.get(binding.node_id, -1)
        if row >= 0:
            mask[row] = True
        node = f'node "{self.fleet.names[row]}"' if row >= 0 else "a node that is gone"
        data = f'the volume "{binding.volume}"' if binding.volume else "host paths or local images"
        job_id = shlex.quote(bound_id(self.job))
        words = f"{job_id} {binding.volume}" if binding.volume else f"-host-paths {job_id}"
        remedy = f"`encamp volume release {words}`, but only to start without the data on {node}"
        return Check("binding", f"its data is in {data} on {node}", mask, remedy)

    def single_writer(self, group: TaskGroup) -> list[DistinctHosts]:
        """A group that wants to be the only writer of a dynamic volume has one allocation on a node at most."""
        if group.postgres is not None:
            return [DistinctHosts("group", group.name, "postgres: each instance has a node of its own")]
        for request in group.volumes.values():
            is_single = request.access_mode == SINGLE_WRITER and not request.read_only
            if is_single and not request.per_alloc and request.source in self._volumes_by_name:
                return [DistinctHosts("group", group.name, f'single_writer: host volume "{request.source}"')]
        return []

    def checks(self, group: TaskGroup) -> list[Check]:
        """The checks that apply to every allocation of the group."""
        found = [*map(self._binding_check, self._shared_bindings(group))]
        if may_have_anonymous_volume(group):
            found += self._readiness_checks(anonymous_name(self.job.id, group.name))
        is_system = self.job.type in (JobType.SYSTEM, JobType.SYSBATCH)
        for request in group.volumes.values():
            if request.type == "csi":
                if is_system:
                    found.extend(self._csi_fallback_checks(group, request, 0))
            elif request.per_alloc:
                found.append(self._any_index_check(request, group.count))
            else:
                found.extend(self._host_volume_checks(group, request, source_of(request, 0)))
        if is_system and self._csi is not None:
            found.extend(self._csi.of_system_job(group, self._allocs))
        return found

    def own(self, group: TaskGroup, index: int, previous: Allocation | None) -> list[Check]:
        """The additional checks for the allocation with that number, which replaces `previous`."""
        found = []
        if not self._shared_bindings(group):
            found = [
                self._binding_check(binding) for binding in self._bindings_by_index(group).get(index, ())
            ]
        for request in group.volumes.values():
            source = source_of(request, index)
            if request.type == "csi":
                found.extend(self._csi_fallback_checks(group, request, index))
            elif request.per_alloc:
                found.extend(self._host_volume_checks(group, request, source))
            if request.sticky:
                wanted = {claim.volume_id for claim in self._claims_to_meet(group, source, previous)}
                if wanted:
                    mask = self._nodes_with_dynamic(source, partial(_is_one_of, wanted))
                    reason = f'claimed sticky volume "{source}" is elsewhere'
                    found.append(Check("volume_claim", reason, mask, source))
        if self._csi is not None:
            found.extend(self._csi.checks(group, index, (previous.id,) if previous is not None else ()))
        return found

    def _csi_fallback_checks(self, group: TaskGroup, request: VolumeRequest, index: int) -> list[Check]:
        """The checks of the host volume that serves a request of the type `csi`; none if a CSI volume does."""
        source = source_of(request, index)
        if self._csi is not None and source in self._csi.volumes:
            return []
        checks = self._host_volume_checks(group, request, source)
        has_host_volume = checks[0].mask
        if has_host_volume.any() and self.job.may_use_host_volume(source):
            return checks
        remedy = f'create the CSI volume "{source}" with `encamp volume create`'
        if self.job.may_use_host_volume(source):
            remedy += ", or a host volume of that name"
        return [Check("csi", f'missing CSI volume "{source}"', np.zeros_like(has_host_volume), remedy)]

    def took(self, group: TaskGroup, alloc: Allocation, previous: Allocation | None) -> None:
        """Note that the plan has placed the allocation, and which claims it meets."""
        if self._csi is not None:
            self._csi.took(group, alloc)
        for request in group.volumes.values():
            if not request.sticky:
                continue
            source = source_of(request, alloc.index)
            here = {
                volume.id
                for volume in self._volumes_by_name.get(source, ())
                if volume.node_id == alloc.node_id
            }
            for claim in self._claims_to_meet(group, source, previous):
                if claim.volume_id in here:
                    self._claims.remove(claim)
                    if claim in self._unmet_claims:
                        self._unmet_claims.remove(claim)
                    break

    def _claims_to_meet(
        self, group: TaskGroup, source: str, previous: Allocation | None
    ) -> list[VolumeClaim]:
        """The next allocation must meet one of these claims: its predecessor's, or else any unmet one."""
        ids = {volume.id for volume in self._volumes_by_name.get(source, ())}
        before = previous.id if previous is not None else ""
        own = [claim for claim in self._claims_on(group, ids, self._claims) if claim.alloc_id == before]
        return own or list(self._claims_on(group, ids, self._unmet_claims))

    def _claims_on(
        self, group: TaskGroup, ids: set[str], claims: Sequence[VolumeClaim]
    ) -> Iterator[VolumeClaim]:
        return (claim for claim in claims if claim.task_group == group.name and claim.volume_id in ids)

    def _nodes_with_static(self, source: str) -> Mask:
        return present(self.fleet, f"volume.{source}")

    def _nodes_with_dynamic(self, source: str, keep: Callable[[DynamicVolume], bool] | None = None) -> Mask:
        """Rows of the nodes that have a dynamic volume of that name."""
        mask = np.zeros(self.fleet.length, dtype=np.bool_)
        for volume in self._volumes_by_name.get(source, ()):
            row = self.fleet.row_of.get(volume.node_id, -1)
            if row >= 0 and (keep is None or keep(volume)):
                mask[row] = True
        return mask

    def _readiness_checks(self, source: str, *, takes_standby: bool = False) -> list[Check]:
        """The checks that exclude the nodes whose dynamic volume of this name is not ready."""
        found = []
        usable = {READY, STANDBY} if takes_standby else {READY}
        for status in sorted({each.status for each in self._volumes_by_name.get(source, ())} - usable):
            # a node that already runs this system job stays feasible. Otherwise the scheduler would stop the
            # allocation, which only the volume operation may do
            is_system = self.job.type in (JobType.SYSTEM, JobType.SYSBATCH)
            busy = {each.node_id for each in self._allocs if is_system and not each.terminal}
            ids = {
                each.id
                for each in self._volumes_by_name[source]
                if each.status == status and each.node_id not in busy
            }
            mask = ~self._nodes_with_dynamic(source, partial(_is_one_of, ids)) | self._nodes_with_static(
                source
            )
            kind, words = ("volume_offline", status) if status == "offline" else ("volume_state", "not ready")
            found.append(Check(kind, f'host volume "{source}" is {words}', mask, source))
        return found

    def _any_index_check(self, request: VolumeRequest, count: int) -> Check:
        """The check that a node has the volume of at least one index of a `per_alloc` request."""
        mask = np.zeros(self.fleet.length, dtype=np.bool_)
        for index in range(count):
            source = source_of(request, index)
            mask |= self._nodes_with_static(source) | self._nodes_with_dynamic(source)
        source = request.source or request.name
        return Check("volume", f'missing host volume "{source}[n]"', mask, f"{source}[n]")

    def _host_volume_checks(self, group: TaskGroup, request: VolumeRequest, source: str) -> list[Check]:
        """The checks that a node has the volume `source`, and that the request may use it."""
        static = self._nodes_with_static(source)
        dynamic = self._nodes_with_dynamic(source) & ~static
        checks = [Check("volume", f'missing host volume "{source}"', static | dynamic, source)]
        if existing := self._volumes_by_name.get(source):
            row = self.fleet.row_of.get(existing[0].node_id, -1)
            node = f'node "{self.fleet.names[row]}"' if row >= 0 else "a node that is gone"
            others = f" and {len(existing) - 1} more" if len(existing) > 1 else ""
            checks = [
                Check("volume_elsewhere", checks[0].reason, checks[0].mask, f'"{source}" on {node}{others}')
            ]

        def exclude(kind: str, reason: str, bad: Mask) -> None:
            if bad.any():
                checks.append(Check(kind, reason, ~bad, source))

        if not request.read_only:
            locked = holding(self.fleet, self.fleet.column(f"volume.{source}"), {str(VOLUME_READ_ONLY)})
            exclude("volume_access", f'host volume "{source}" is read-only', locked)
        if request.sticky:
            exclude("volume_sticky", f'host volume "{source}" is static, not for sticky use', static)
        if dynamic.any():
            key = (self.job.namespace, self.job.id, group.name)
            is_replicated = group.postgres is not None and group.name in self._founded
            checks += self._readiness_checks(source, takes_standby=is_replicated)
            access, attachment = modes(request)
            unfit = self._nodes_with_dynamic(source, lambda volume: not volume.offers(request))
            exclude(
                "volume_mode", f'host volume "{source}" is not for {access}, {attachment}', unfit & dynamic
            )
            busy = self._nodes_with_dynamic(
                source, lambda volume: shut_out(request, key, self.writers.get(volume.id, ()))
            )
            exclude("volume_writer", f'host volume "{source}" has another writer', busy & dynamic)
        return checks


def _is_one_of(ids: set[str], volume: DynamicVolume) -> bool:
    return volume.id in ids
