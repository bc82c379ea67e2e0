"""Node.*: what people read about nodes, and what nodes read and report about their allocations.

Not here: registrations and heartbeats (heartbeat.py).
"""

from collections.abc import Iterable
from functools import partial

import msgspec

from daemon.api import catalog as api
from daemon.model.alloc import Allocation
from daemon.model.base import NS_PER_S
from daemon.model.enums import Eligibility
from daemon.model.errors import Conflict, InvalidInput, Unavailable
from daemon.model.job import Job
from daemon.model.networking.service import ServiceInstance
from daemon.model.node import DrainStrategy, Node
from daemon.model.resources import usage_of
from daemon.model.scheduling.evaluation import Evaluation
from daemon.rpc.dispatch import Call, handles
from daemon.server.auth.node_secret import authenticate
from daemon.server.controllers.disruptions.outages import drain_outages
from daemon.server.controllers.drain.rules import marked_but_not_moved
from daemon.server.controllers.volumes.placement import VolumesByNode
from daemon.server.endpoints.base import Endpoints, Parts, blocks_on
from daemon.server.nodes import evals
from daemon.server.nodes.reports import is_unchanged, with_cluster_times
from daemon.server.nodes.watch import JOURNAL_FROM
from daemon.server.queries import WAIT_MAX_S, blocking, find, page
from daemon.state.allocs.task_packing import pack_states
from daemon.state.apply.revival import lost_with
from daemon.state.commands import (
    AllocClientUpdate,
    ClientUpdate,
    EvalsUpsert,
    NodeDrain,
    NodeEligibility,
    NodePurge,
)


class NodeEndpoints(Endpoints):
    """Handlers of Node.*."""

    def __init__(self, parts: Parts) -> None:
        super().__init__(parts)
        self._volumes = VolumesByNode(parts.context.state)

    # ---- for people ----

    @handles(api.NODE_LIST)
    @blocks_on("nodes")
    def list(self, request: api.NodeListRequest, call: Call) -> api.NodeListResponse:
        """Nodes in the order of their ids."""
        state = self._context.state
        found = (node for node in state.nodes() if node.id.startswith(request.prefix))
        return node_page(found, request, state.table_index("nodes"))

    @handles(api.NODE_GET)
    async def get(self, request: api.IdQuery, call: Call) -> api.NodeResponse:
        """One node with what its allocations hold; its secret is blanked."""
        state = self._context.state
        id_ = call.target.id

        def read() -> api.NodeResponse:
            node = find(state, "node", id_)
            held = [a for a in state.allocs_by_node(node.id) if not a.client_terminal]
            usages = [usage_of(alloc.allocated_resources) for alloc in held]
            return api.NodeResponse(
                index=max(node.modify_index, 1),
                node=msgspec.structs.replace(node, secret_id=""),
                allocated_cpu=sum(usage.cpu for usage in usages),
                allocated_memory_mb=sum(usage.memory_mb for usage in usages),
                allocated_disk_mb=sum(usage.disk_mb for usage in usages),
                allocations=len(held),
                private_subnet=state.private_network.subnet_of(node.id),
                volumes=tuple(
                    each.name
                    for each in state.volumes.all()
                    if each.node_id == node.id and call.rights.has("host-volume-read", each.namespace)
                ),
            )

        return await blocking(self._context, request, read, ("nodes", id_))

    @handles(api.NODE_ELIGIBILITY)
    async def eligibility(self, request: api.NodeEligibilityRequest, call: Call) -> api.EvalIdResponse:
        """Allow or forbid new work on a node."""
        node: Node = call.target
        try:
            wanted = Eligibility(request.eligibility)
        except ValueError:
            raise InvalidInput(
                f"eligibility is `eligible` or `ineligible`, not {request.eligibility!r}"
            ) from None
        evaluations = evals.for_system_jobs(self._context, node) if wanted == Eligibility.ELIGIBLE else ()
        changes = await self._context.propose(
            NodeEligibility(
                time_ns=self._context.clock.now_ns(),
                node_id=node.id,
                eligibility=wanted,
                evaluations=evaluations,
            )
        )
        return api.EvalIdResponse(index=changes.index, eval_id=evaluations[0].id if evaluations else "")

    @handles(api.NODE_DRAIN)
    async def drain(self, request: api.NodeDrainRequest, call: Call) -> api.NodeDrainResponse:
        """Begin, change or end the drain of a node."""
        node: Node = call.target
        spec = request.drain_spec
        drain = None
        warnings: tuple[str, ...] = ()
        evaluations: tuple[Evaluation, ...] = ()
        if spec is not None:
            if request.mark_eligible:
                raise InvalidInput(
                    "a node that begins to drain cannot be made eligible; specify only one of the two"
                )
            drain = DrainStrategy(
                deadline_ns=spec.deadline_ns,
                ignore_system_jobs=spec.ignore_system_jobs,
                move_volumes=spec.move_volumes,
            )
            if spec.move_volumes:
                self._check_moves(node, spec, call)
            may_see = partial(call.rights.has, "read-job")
            warnings = tuple(drain_outages(self._context.state, node.id, may_see, spec))
        elif request.mark_eligible:
            evaluations = evals.for_system_jobs(self._context, node)
        staying = marked_but_not_moved(self._context.state, node) if drain is None else ()
        if staying:
            # the drain is cancelled: these evaluations stop the replacements that it has already started
            evaluations = evals.for_node(self._context, node)
        changes = await self._context.propose(
            NodeDrain(
                time_ns=self._context.clock.now_ns(),
                node_id=node.id,
                drain=drain,
                mark_eligible=request.mark_eligible,
                meta=request.meta,
                evaluations=evaluations,
                staying=staying,
            )
        )
        return api.NodeDrainResponse(
            warnings=warnings,
            index=changes.index,
            node_modify_index=changes.index,
            eval_id=evaluations[0].id if evaluations else "",
        )

    def _check_moves(self, node: Node, spec: api.DrainSpec, call: Call) -> None:
        """A drain does not begin if it would wait for ever. Raises: PermissionDenied, InvalidInput, Conflict."""
        if spec.deadline_ns < 0:
            raise InvalidInput("a forced drain ends at once, so it cannot move volumes")
        volumes = self._context.state.volumes.to_drain(node.id)
        for volume in volumes:
            call.require("host-volume-move", volume.namespace)
        if any(volume.step for volume in volumes):
            return  # no move can be planned during another operation
        for volume in volumes:
            try:
                self._leader().volumes.planner().move(volume)
            except Conflict as error:
                advice = (
                    "to leave it, move the others with `encamp volume move`, and drain without -move-volumes"
                )
                raise Conflict(f"the drain was not started: {error.message}; {advice}") from None

    @handles(api.NODE_EVALUATE)
    async def evaluate(self, request: api.NodeWrite, call: Call) -> api.NodeEvalsResponse:
        """Evaluate the jobs with work on a node, and the system jobs that may want it."""
        evaluations = evals.for_node(self._context, call.target)
        return await self._write(EvalsUpsert(time_ns=self._context.clock.now_ns(), evaluations=evaluations))

    @handles(api.NODE_PURGE)
    async def purge(self, request: api.NodeWrite, call: Call) -> api.NodeEvalsResponse:
        """Forget a node; its allocations are lost. A node that still runs registers again."""
        node: Node = call.target
        evaluations = evals.for_node(self._context, node)
        return await self._write(
            NodePurge(time_ns=self._context.clock.now_ns(), node_id=node.id, evaluations=evaluations)
        )

    async def _write(self, command: EvalsUpsert | NodePurge) -> api.NodeEvalsResponse:
        changes = await self._context.propose(command)
        ids = sorted(each.id for each in command.evaluations)
        return api.NodeEvalsResponse(index=changes.index, eval_ids=tuple(ids))

    # ---- for nodes ----

    @handles(api.NODE_ALLOCS)
    async def allocs(self, request: api.NodeAllocsRequest, call: Call) -> api.NodeAllocsResponse:
        """The allocations that the node must know, with the index of the servers' last change of each."""
        self._check_cluster_id(request.cluster_id)
        await self._context.catch_up(request.known_index)
        authenticate(self._context.state, request.node_id, request.secret_id)
        if request.min_query_index > 0:
            wait_s = min(WAIT_MAX_S, request.max_query_time_ns / NS_PER_S or WAIT_MAX_S)
            await self._parts.watch.wait_past(request.node_id, request.min_query_index, wait_s)
        self._check_present(request.node_id)
        # send only the changes if the node's journal has any, and otherwise the complete list
        changed = self._parts.watch.changed(request.node_id, request.changed_after)
        allocs = changed or self._context.state.node_alloc_versions(request.node_id)
        if request.changed_after and not changed and len(allocs) >= JOURNAL_FROM:
            self._parts.watch.keep_journal(request.node_id, self._context.state.index)
        return api.NodeAllocsResponse(
            index=self._parts.watch.index(request.node_id),
            state_index=self._context.state.index,
            cluster_id=self._context.state.cluster_id,
            allocs=allocs,
            is_partial=bool(changed),
            held=self._parts.handover.held(request.node_id),
            volumes=self._volumes.of(request.node_id),
            csi_attachments=self._context.state.volumes.csi.attachments_on(request.node_id),
            csi_calls=self._context.state.volumes.csi.calls_of(request.node_id),
            has_registry_logins=len(self._context.state.table("registry_logins")) > 0,
            has_private_network=self._context.state.private_network.settings is not None,
        )

    def _check_present(self, node_id: str) -> None:
        """Raises Unavailable for an absent node whose allocations were stopped only because of its absence.

        Its next heartbeat revives them, so the node must not learn of the stops before that.
        """
        state = self._context.state
        node = state.node(node_id)
        if node is not None and node.is_absent and lost_with(node, state.allocs_by_node(node_id)):
            raise Unavailable(
                f"node {node_id} is silent for the servers; send a heartbeat first", retry_after_s=1
            )

    def _check_cluster_id(self, cluster_id: str) -> None:
        """A new cluster without a restored state must not end the work that a node runs for a lost cluster.

        Raises: Unavailable.
        """
        state = self._context.state
        if cluster_id not in ("", state.cluster_id) and not state.restored_index:
            raise Unavailable(
                f"these servers belong to the new cluster {state.cluster_id}, which has no record of this "
                f"node's allocations from {cluster_id}: they keep running until a backup is restored (`encamp "
                "operator snapshot restore`), or until the node's agent is restarted, which stops them",
                retry_after_s=1,
            )

    @handles(api.NODE_FETCH)
    async def fetch(self, request: api.FetchAllocsRequest, call: Call) -> api.FetchAllocsResponse:
        """Whole allocations of the node, with the job versions that they refer to."""
        await self._context.catch_up(request.known_index)
        authenticate(self._context.state, request.node_id, request.secret_id)
        self._check_present(request.node_id)
        state = self._context.state
        found: list[Allocation] = []
        jobs: dict[tuple[str, str, int], Job] = {}
        for id_ in request.alloc_ids:
            alloc = state.alloc(id_)
            if alloc is None or alloc.node_id != request.node_id:
                continue
            version = max(alloc.alloc_modify_index, state.restored_index)
            job = state.job_version(alloc.namespace, alloc.job_id, alloc.job_version)
            group = job.group(alloc.task_group) if job is not None else None
            input_ = group.input_of(alloc.index) if group is not None and group.inputs else ""
            found.append(
                msgspec.structs.replace(alloc, metrics=None, alloc_modify_index=version, input=input_)
            )
            if job is not None and (*job.key, job.version) not in jobs:
                jobs[(*job.key, job.version)] = job.without_inputs()
        return api.FetchAllocsResponse(index=state.index, allocations=tuple(found), jobs=tuple(jobs.values()))

    @handles(api.NODE_UPDATE_ALLOC)
    async def update_alloc(self, request: api.NodeUpdateAllocRequest, call: Call) -> api.Empty:
        """Task states and health of the node's allocations. Refused while the node counts as down."""
        state = self._context.state
        if any(update.alloc_modify_index > state.index for update in request.updates):
            # the node knows a newer state than this server: catch up, or its report would be dropped for good
            await self._context.read_barrier()
        node = authenticate(self._context.state, request.node_id, request.secret_id)
        if node.is_absent:
            status = node.status if node.lost else "restarting"
            raise InvalidInput(f"node {node.id} is {status} for the servers; send a heartbeat first")
        return await self._store_reports(request, node)

    async def _store_reports(self, request: api.NodeUpdateAllocRequest, node: Node) -> api.Empty:
        """Propose the reports that are about the node's own allocations and contain something new."""
        state = self._context.state
        stored = state.allocs_by_id([update.id for update in request.updates])
        services = self._reported_services(request, stored, node)
        updates = []
        statuses = []
        for reported, alloc in zip(request.updates, stored, strict=True):
            if alloc is None or alloc.node_id != node.id:
                continue
            if is_unchanged(state, alloc, reported, services.get(alloc.id)):
                continue
            update = with_cluster_times(reported, request.sent_at_ns, self._context.clock, state.calendar)
            updates.append(_client_update(update, services.get(update.id)))
            is_healthy = update.deployment_status.healthy if update.deployment_status else None
            statuses.append((alloc, update.client_status, is_healthy))
        if not updates:
            return api.Empty(index=state.index)
        return await self._commit(
            AllocClientUpdate(
                time_ns=self._context.clock.now_ns(),
                node_id=node.id,
                updates=tuple(updates),
                evaluations=evals.for_updates(self._context, statuses),
            )
        )

    def _reported_services(
        self, request: api.NodeUpdateAllocRequest, allocs: Iterable[Allocation | None], node: Node
    ) -> dict[str, tuple[ServiceInstance, ...]]:
        """The service instances to store, by allocation id."""
        state = self._context.state
        services = {}
        for alloc in allocs:
            if alloc is None:
                continue
            if alloc.id in request.services:
                services[alloc.id] = _with_owner(request.services[alloc.id], alloc, node)
            elif alloc.id in state.services.rows:
                # the node no longer reports the stored instances, as after an in-place update: remove them
                services[alloc.id] = ()
        return services


def _with_owner(
    instances: tuple[ServiceInstance, ...], alloc: Allocation, node: Node
) -> tuple[ServiceInstance, ...]:
    """The instances with their owner as the servers know it, whatever the node says."""
    return tuple(
        msgspec.structs.replace(
            each,
            namespace=alloc.namespace,
            node_id=node.id,
            datacenter=node.datacenter,
            job_id=alloc.job_id,
            alloc_id=alloc.id,
            pass_time_ns=0,
            create_index=0,
            modify_index=0,
        )
        for each in instances
    )


def _client_update(update: Allocation, services: tuple[ServiceInstance, ...] | None) -> ClientUpdate:
    return ClientUpdate(
        alloc_id=update.id,
        client_status=update.client_status,
        client_description=update.client_description,
        task_states=pack_states(update.task_states),
        condition=update.condition,
        health=update.deployment_status,
        deployment_id=update.deployment_id,
        network_status=update.network_status,
        services=services,
    )


def node_page(found: Iterable[Node], request: api.NodeListRequest, index: int) -> api.NodeListResponse:
    """The page of these nodes that the request asks for."""
    nodes, token = page(sorted(found, key=lambda node: node.id), lambda node: node.id, request)
    if not request.whole:
        return api.NodeListResponse(index=index, nodes=tuple(map(api.node_stub, nodes)), next_token=token)
    whole = tuple(msgspec.structs.replace(node, secret_id="") for node in nodes)
    return api.NodeListResponse(index=index, whole=whole, next_token=token)
