"""Deliberate bugs, which the simulation must catch: each puts a small lie in the place of a production function.

Those of the consensus core (a forgotten vote and its like) are caught by the core's own simulation, in
tests/unit/consensus/raft.

`seeds`: so many of its plan, from `first_seed` on, are enough for at least one to fail.
"""

import asyncio
import contextlib
from typing import Any, NamedTuple

import msgspec

from daemon.consensus.lag import Lag
from daemon.consensus.log import Log
from daemon.consensus.writing import Disk
from daemon.evaluation import commits
from daemon.evaluation.blocked import BlockedEvals
from daemon.evaluation.broker import Broker
from daemon.evaluation.plan_check import Checked
from daemon.fleet import deltas, view
from daemon.health.availability import Assessor
from daemon.health.budget import Budget
from daemon.health.census import Census
from daemon.model.scheduling.plan import PlanResult
from daemon.model.storage.volume import Step
from daemon.node import allocations
from daemon.node.migration import Migration
from daemon.node.runner.alloc_runner import AllocRunner
from daemon.node.runner.hooks import services
from daemon.node.store import NodeStore
from daemon.node.templates.watcher import Watcher
from daemon.node.volumes.manager import VolumeManager
from daemon.node.volumes.pause import Pause
from daemon.rpc.failover import Failover
from daemon.scheduler.fit.feasible import Check
from daemon.scheduler.reconcile.decision import GroupDecision
from daemon.server.auth.acl import Acl
from daemon.server.clock import Clock
from daemon.server.cluster.gossip_pool import GossipPool
from daemon.server.controllers.alerts import cluster_conditions, conditions
from daemon.server.controllers.deployments import controller as deployment_controller
from daemon.server.controllers.heartbeats import controller as node_controller
from daemon.server.controllers.heartbeats.grace import GracePeriod
from daemon.server.controllers.ingress import routes
from daemon.server.controllers.ingress.routes import RouteController
from daemon.server.controllers.mass_loss.controller import MassLossController
from daemon.server.controllers.multiregion import controller as rollout_controller
from daemon.server.controllers.volumes import rules as volume_rules
from daemon.server.controllers.volumes.moves import Planner
from daemon.server.endpoints.machines import heartbeat as heartbeat_endpoints
from daemon.server.endpoints.machines.nodes import NodeEndpoints
from daemon.server.routing.to_region import RegionRouter
from daemon.state.apply import nodes as apply_nodes
from daemon.state.apply import plan as apply_plan
from daemon.state.apply import revival
from daemon.state.apply.draft import Draft
from daemon.state.quotas import QuotaLedger
from daemon.state.service_table import ServiceTable
from daemon.state.write_table import WriteTable
from gossip import Gossip
from tests.sim.disks import SimLogStore
from tests.sim.process import CURRENT
from tests.sim.tasks import SimDriver


class Bug(NamedTuple):
    """`owner.name` is replaced by `lie(the real one)`."""

    owner: Any
    name: str
    lie: Any
    #: in the words of the rule that it breaks.
    says: str
    seeds: int
    plan: str = "cluster"
    first_seed: int = 0


def _one_page(real):
    async def page(*given):
        return msgspec.structs.replace(await real(*given), next=None)

    return page


def _skip_fsync(real):
    """Most writes stay in a cache until a later one takes them along; a power cut loses them."""

    def sync(store):
        if store.writes % 8 == 0:
            real(store)

    return sync


def _ack_early(real):
    """What may be said once it is on disk is said at once."""

    def put(disk, ready):
        real(disk, ready)
        if ready.to_persist:
            disk._owner.on_written((ready,))

    return put


def _drop(real):
    return lambda *args, **kwargs: None


async def _nothing(*args, **kwargs):
    return None


async def _forever(*args):
    await asyncio.Event().wait()


def _no_recheck(real):
    """Plans are committed as the workers made them."""
    return lambda tracker, plan, alloc_of: Checked(plan, PlanResult())


async def _read_at_once(log):
    """Whoever thinks that it leads answers, without asking the others."""


def _any_epoch(real):
    """Placements land on nodes that have changed since they were checked."""

    def place(run, block):
        codes = run.draft.tables.codes
        epochs = codes.epochs_of(codes.codes_for(block.nodes, block.node_names))
        real(run, msgspec.structs.replace(block, node_epochs=epochs))

    return place


def _own_clock(real):
    """Applying an entry looks at the clock of the machine, not at the entry's."""

    def init(draft, tables, index, time_ns):
        real(draft, tables, index, CURRENT.get().machine.wall_ns())

    return init


def _without_turns(real):
    return lambda row, region, own, others: real(row, region, own, dict.fromkeys(others, "blocked"))


def _all_new(real):
    """A copy of a write is taken for another one."""
    return lambda table, write_id: None


def _by_the_wall(real):
    """Delays and deadlines go by the time of day, which never goes back."""

    def now_ns(clock):
        return max(real(clock), clock.wall_ns())

    return now_ns


def _hold_nobody(real):
    """Every node that vanishes is given up at once."""
    return lambda brake, nodes, now_ns: set()


def _unheld(real):
    """The scheduler does not know which nodes are held."""
    return lambda node, now_ns=0, **_: real(node, now_ns, asked=True)


def _without_step(skipped):
    """Moves and restores leave out one of their steps."""

    def lie(real):
        def plan(*args, **options):
            records = real(*args, **options)
            steps = tuple(step for step in records[0].operation.steps if step != skipped)
            return tuple(record.operating(steps=steps) for record in records)

        return plan

    return lie


def _no_snapshot(real):
    return lambda state, volume: (Step.CHECK, Step.PRUNE)


def _only_good_results(real):
    def on_result(hook, check_id, result):
        if result.good:
            real(hook, check_id, result)

    return on_result


def _any_result_passes(real):
    """An instance counts as healthy while it is still starting."""
    return lambda hook, check_id, result: real(hook, check_id, msgspec.structs.replace(result, good=True))


def _survive(real):
    """The driver reports the end of a task whose process goes on."""

    async def stop(driver, task_id, signal, timeout_s):
        await real(driver, task_id, signal, timeout_s)
        CURRENT.get().machine.tasks[task_id].ended_s = None

    return stop


def _keep_upstreams(real):
    """A route keeps every instance that it has ever had."""
    pools = {}

    def backends_of(state, job):
        backends = []
        for backend in real(state, job):
            upstreams = pools.setdefault(backend.pool, set())
            upstreams.update(backend.upstreams)
            backends.append(backend._replace(upstreams=tuple(sorted(upstreams))))
        return backends

    return backends_of


def _without_alerts_of(kind):
    def lie(real):
        return lambda *args: (alert for alert in real(*args) if alert.kind != kind)

    return lie


def _read_names_of_outlines(state, deployment):
    for outline in state.alloc_outlines(deployment.namespace, deployment.job_id):
        outline.name.rindex("[")
    return deployment


BUGS = {
    "spare one instance too many": Bug(
        Budget,
        "spare",
        lambda real: lambda budget, max_parallel: real(budget, max_parallel + 1),
        "disruption-budget",
        10,
        "mixed_alone",
    ),
    "signal a task during its requests": Bug(
        services, "routed_listeners", lambda real: lambda *_: [], "cut-request", 10, "mixed_alone"
    ),
    "take a starting instance for healthy": Bug(
        services.ServiceHook, "_on_result", _any_result_passes, "disruption-budget", 20, "mixed_alone"
    ),
    "ignore a check that fails": Bug(
        services.ServiceHook, "_on_result", _only_good_results, "route-to-dead-instance", 20, "mixed_alone"
    ),
    "keep replaced instances in a route": Bug(
        routes, "backends_of", _keep_upstreams, "route-to-superseded-volume", 20, "mixed_alone"
    ),
    "try no suspected instance": Bug(
        Draft,
        "_suspects",
        lambda real: lambda *_: [],
        "route-without-instance",
        60,
        "mixed_alone",
        first_seed=43,
    ),
    "read no variable without a leader": Bug(
        Watcher, "ask_any_server", lambda real: _nothing, "no-restart", 60, "mixed", first_seed=55
    ),
    "report no job": Bug(
        conditions, "of_jobs", _without_alerts_of("job"), "nobody was told", 1, "alerts_short"
    ),
    "take every instance for expected": Bug(
        Census, "missing", lambda real: 0, "unreported-outage", 40, "mixed_alone", first_seed=12
    ),
    "report no node": Bug(
        cluster_conditions,
        "of_nodes",
        _without_alerts_of("node"),
        "unreported-outage of node",
        40,
        "mixed_alone",
        first_seed=117,
    ),
    "trust the first verdict": Bug(
        Assessor,
        "unavailable",
        lambda real: lambda *_: [],
        "false-success",
        100,
        "mixed_alone",
        first_seed=75,
    ),
    "store no snapshot": Bug(
        volume_rules, "backup_steps", _no_snapshot, "incomplete-backup", 20, "mixed_alone"
    ),
    "restore an empty directory": Bug(
        Planner, "restore", _without_step(Step.RESTORE), "wrong-restore", 20, "mixed_alone"
    ),
    "move without the last copy": Bug(
        Planner, "_records", _without_step(Step.SYNC), "lost-write", 3, "moving_volumes"
    ),
    "move before the writer has ended": Bug(
        Pause, "begin", lambda real: _nothing, "lost-write", 3, "moving_volumes"
    ),
    "leave a process behind": Bug(SimDriver, "stop", _survive, "two-writers", 3, "moving_volumes"),
    "unlist an instance whose check was edited": Bug(
        services, "still_listed", lambda real: lambda *_: (), "no check of it has failed", 1, "catalog"
    ),
    "offer the instances of unreachable nodes": Bug(
        ServiceTable, "_is_reachable", lambda real: lambda *_: True, "on an unreachable node", 1, "catalog"
    ),
    "answer from a state that lags": Bug(Lag, "heard", _drop, "behind the tasks", 1, "catalog"),
    "crash in the runner of an allocation": Bug(
        AllocRunner, "_report", lambda real: lambda *_: {}["gone"], "has hit a bug", 1, "short"
    ),
    "give up all nodes at once": Bug(
        MassLossController, "holds", _hold_nobody, "given up within a minute", 1, "mass_loss"
    ),
    "replace the work of held nodes": Bug(
        view, "node_view", _unheld, "before the turn of its node", 3, "mass_loss"
    ),
    "stay longer with each server that fails": Bug(
        Failover, "reset", _drop, "is healthy", 1, "servers_part_often"
    ),
    "stay with a server that hangs": Bug(
        Failover, "should_switch_after_timeout", _drop, "is healthy", 1, "servers_fall_silent"
    ),
    "count silence at once after an outage": Bug(
        GracePeriod, "grace_s", lambda real: lambda *_: 0.0, "is healthy", 5, "a_majority_returns"
    ),
    "take a copy for a new write": Bug(WriteTable, "fault", _all_new, "took effect twice", 5, "late_copies"),
    "trust the scheduler with a quota": Bug(QuotaLedger, "budget", _drop, "is exceeded", 3, "quotas_short"),
    "ignore depends_on": Bug(GroupDecision, "gate", _drop, "placed too early", 1, "dependencies"),
    "deploy in all regions at once": Bug(
        rollout_controller, "next_step", _without_turns, "before its turn", 3, "multiregion"
    ),
    "count only blocks in a quota": Bug(Draft, "_charge", _drop, "is in use", 1, "quotas_short"),
    "wake nothing that waits for a quota": Bug(
        BlockedEvals, "unblock_quota", lambda real: lambda *_: [], "waits for quota", 5, "quotas"
    ),
    # in most seeds, the server's own invariant ends the run before the checker sees it
    "skip an fsync": Bug(SimLogStore, "sync", _skip_fsync, "was something else", 40, "blackouts"),
    "acknowledge early": Bug(Disk, "put", _ack_early, "was something else", 100, "blackouts"),
    "drop a nack": Bug(Broker, "nack", _drop, "pending for too long", 20),
    "no re-check of a plan": Bug(commits, "check_plan", _no_recheck, "are promised", 5),
    "place on a node that has changed": Bug(
        apply_plan, "_place_block", _any_epoch, "not ready", 50, "nodes_change_under_plans"
    ),
    "start beside the last holder of a port": Bug(
        allocations, "allocs_to_await", lambda real: lambda *_: [], "wants port", 10
    ),
    "a node forgets what it has done": Bug(NodeStore, "put_record", lambda real: _nothing, "unwanted", 50),
    "a node does not hear that work is to end": Bug(
        allocations.Allocations, "_changed", _drop, "after the last fault", 5
    ),
    "a node does not tell of its volumes": Bug(
        VolumeManager, "_report", lambda real: _nothing, "volume", 1, "data_on_the_move"
    ),
    "take the first page for all of the data": Bug(
        Migration, "_page", _one_page, "starts on a part", 2, "data_on_the_move"
    ),
    "apply by the machine's own clock": Bug(Draft, "__init__", _own_clock, "differ at entry", 3),
    "count by the wall clock": Bug(
        Clock, "now_ns", _by_the_wall, "ahead of what has passed", 3, "clock_jumps"
    ),
    "keep changes of tags to oneself": Bug(Gossip, "set_tags", _drop, "has old tags", 1, "short"),
    "join no pool": Bug(GossipPool, "_search", lambda real: _forever, "misses", 1, "short"),
    "answer for another region": Bug(
        RegionRouter, "_region_of", lambda real: lambda *_: "", "was written in region", 2, "two_regions"
    ),
    "drop the report of a node that is ahead": Bug(
        Log, "read_barrier", lambda real: _read_at_once, "is pending", 10, "busy_leader"
    ),
    "wait for no restart": Bug(
        node_controller,
        "is_excused",
        lambda real: lambda *_: False,
        "while its agent restarts",
        1,
        "slow_restarts",
    ),
    "ignore an agent that starts": Bug(
        heartbeat_endpoints,
        "is_starting_too_long",
        lambda real: lambda *_: True,
        "is healthy",
        1,
        "slow_restarts",
    ),
    "place on a node that restarts": Bug(
        deltas,
        "state_of",
        lambda real: lambda node: real(msgspec.structs.replace(node, restart=None)),
        "not ready",
        5,
        "slow_restarts",
    ),
    "stop what has an unhealthy driver": Bug(
        Check, "is_about_driver", lambda real: False, "is healthy, and is stopped", 1, "slow_restarts"
    ),
    "derive the routes only once": Bug(RouteController, "observe", _drop, "instead of", 1, "ingress"),
    "revive nothing": Bug(apply_nodes, "revive", _drop, "stays lost", 1, "late_returns"),
    "revive what was replaced": Bug(
        revival, "_is_wanted", lambda real: lambda *_: True, "is wanted running", 10, "late_returns"
    ),
    "apply a plan that was made for a loss": Bug(
        revival, "is_stale", _drop, "is wanted running", 60, "late_returns"
    ),
    "tell an absent node of its stops": Bug(
        NodeEndpoints, "_check_present", _drop, "its node has stopped it", 20, "late_returns"
    ),
    "keep the records of a backup": Bug(
        node_controller.HeartbeatController, "is_unverified", _drop, "old record", 3, "late_returns"
    ),
    "keep the rights of a changed policy": Bug(Acl, "observe", _drop, "was revoked", 1, "tokens_short"),
    "read the name of an outline": Bug(
        deployment_controller,
        "with_deadlines_after_outages",
        lambda real: _read_names_of_outlines,
        "has hit a bug",
        1,
        "compose_alone",
        first_seed=5,
    ),
    "read without asking the others": Bug(
        Log, "read_barrier", lambda real: _read_at_once, "no order of the answers", 5, "forgotten_leaders"
    ),
}


@contextlib.contextmanager
def switched_on(name):
    """Run with one of them; "" for none."""
    if not name:
        yield
        return
    bug = BUGS[name]
    real = getattr(bug.owner, bug.name)
    setattr(bug.owner, bug.name, bug.lie(real))
    try:
        yield
    finally:
        setattr(bug.owner, bug.name, real)
