"""Mistakes in the reconciler: surplus, canaries, deployments, failures, nodes out of sight, system jobs."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_ROLLING = (
    "tests/unit/scheduler/reconcile/test_deployments.py",
    "tests/unit/scheduler/reconcile/test_reconcile.py",
    "tests/unit/scheduler/reconcile/test_failed_work.py",
)
_SYSTEM = ("tests/unit/scheduler/test_system_jobs.py", "tests/unit/scheduler/test_system_rollouts.py")
_SIGHT = ("tests/unit/scheduler/reconcile/test_disconnects.py",)

_DEPLOYMENTS = ("daemon/scheduler/reconcile/deployments.py", _ROLLING)
_CANARIES = ("daemon/scheduler/reconcile/canaries.py", _ROLLING)
_SURPLUS = ("daemon/scheduler/reconcile/surplus.py", _ROLLING)
_FAILURES = ("daemon/scheduler/reconcile/failures.py", _ROLLING)
_PASS = ("daemon/scheduler/reconcile/group_pass.py", _ROLLING)
_DECISION = ("daemon/scheduler/reconcile/decision.py", _ROLLING)
_AWAY = ("daemon/scheduler/reconcile/away.py", _SIGHT)
_FATAL = ("daemon/scheduler/reconcile/fatal.py", ("tests/unit/scheduler/reconcile/test_fatal_work.py",))
_RECONNECT = ("daemon/scheduler/reconcile/reconnect.py", _SIGHT)
_CLASSIFY = ("daemon/scheduler/reconcile/classify.py", _SIGHT)
_NODEWISE = ("daemon/scheduler/nodewise.py", (*_SYSTEM, *_SIGHT))
_FULL_DISK = ("daemon/scheduler/nodewise.py", ("tests/unit/server/nodes/test_full_disks.py",))
_WHOLE_SYSTEM = ("daemon/scheduler/system.py", _SYSTEM)
_STATE = ("daemon/state/apply/allocs.py", ("tests/unit/state/apply/test_disconnects.py",))
_LIVENESS = ("daemon/server/nodes/liveness.py", ("tests/unit/state/apply/test_disconnects.py",))

_WHOLE = ("tests/sim/lifecycle",)
_ENDS = ("daemon/scheduler/reconcile/classify.py", _WHOLE)
_BEGINNINGS = ("daemon/scheduler/reconcile/deployments.py", _WHOLE)
_STABLE = (_BEGINNINGS[0], ("tests/unit/scheduler/reconcile/test_deployments.py",))
_ATTEMPTS = ("daemon/scheduler/reconcile/failures.py", _WHOLE)
_LINKS = ("daemon/fleet/view.py", _WHOLE)
_UPDATES = ("daemon/scheduler/reconcile/group_pass.py", _WHOLE)
_HEALTHY = ("daemon/state/allocs/deployment_counts.py", _WHOLE)
_VERSIONS = ("daemon/state/job_versions.py", _WHOLE)
_NEWS = ("daemon/server/nodes/evals.py", _WHOLE)
_COLLECT = ("daemon/server/gc/rules.py", _WHOLE)

_TEXTS: list[tuple[tuple[str, tuple[str, ...]], str, str]] = [
    (_DEPLOYMENTS, "not (self.paused or self.failed or self.canarying)", "not (self.failed or self.canarying)"),
    (_DEPLOYMENTS, "not (self.paused or self.failed or self.canarying)", "not (self.paused or self.canarying)"),
    (_DEPLOYMENTS, "not (self.paused or self.failed or self.canarying)", "not (self.paused or self.failed)"),
    (_DEPLOYMENTS, "            left -= healthy is None\n", ""),
    (_DEPLOYMENTS, "                return 0\n            left", "                continue\n            left"),
    (_DEPLOYMENTS, "if batch or group.update is None or", "if group.update is None or"),
    (_DEPLOYMENTS, "if deployment.active:", "if False:"),
    (_DEPLOYMENTS, "if known and not changing and not self.retried_id:", "if False:"),
    (_DEPLOYMENTS, "group.healthy_allocs < max(group.desired_total, group.desired_canaries)", "False"),
    (_CANARIES, "if deployment.failed or not deployment.is_canary(alloc):", "if False:"),
    (_CANARIES, "chosen = [index for index in going if index not in held][:many]", "chosen: list[int] = []"),
    (_SURPLUS, "alloc.name in names and", "False and"),
    (_SURPLUS, "            alloc.id not in second,\n", ""),
    (_FAILURES, "if deployment.of_active(alloc) and not asked.reschedule:", "if False:"),
    (_FAILURES, "                    ended.renew.append(alloc)\n", "                    ended.kept.append(alloc)\n"),
    (_PASS, "if self.deployment.open:\n            self.decision.fresh =",
     "if True:\n            self.decision.fresh ="),
    (_PASS, "decision.base = self._base()", "decision.base = None"),
    (_DECISION, "if not request.canary]", "]"),
    (_AWAY, "at.decision.delayed = [(now_ns + limit_ns, alloc) for alloc in at.sets.lost]", "pass"),
    (("daemon/model/job.py", _SIGHT), "+ max(_KILL_MIN_NS, kill)", ""),
    (_FATAL, "if asked or at.job.outdated(alloc) or", "if asked or"),
    (_FATAL, "sets.untainted.append(alloc)", "pass"),
    (_RECONNECT, "original.job_version != job.version or", ""),
    (_RECONNECT, 'if strategy == "keep_original":', "if False:"),
    (_RECONNECT, 'if strategy == "keep_replacement":', "if False:"),
    (_RECONNECT, 'if strategy == "longest_running":', "if False:"),
    (_RECONNECT, "return _score(rival) > _score(original)", "return _score(rival) >= _score(original)"),
    (_RECONNECT, "settled.stops.append((original, GIVEN_UP))", "pass"),
    (_CLASSIFY, "if is_over or now_ns - alloc.away_since_ns >= wait_ns:", "if False:"),
    (_CLASSIFY, "alloc.client_status == ClientStatus.RUNNING and wait_ns > 0", "wait_ns > 0"),
    (_CLASSIFY, "return Fate.RECONNECTING if was_away else", "return"),
    (_CLASSIFY, "batch and (drained or did_its_work(alloc))", "batch and did_its_work(alloc)"),
    (_UPDATES, "max(0, budget - len(decision.replacements))", "budget"),
    (_ENDS, "if is_over or now_ns", "if now_ns"),
    (_ENDS, " and not (cut_off and said.isdisjoint(_WITH_THE_REST))", ""),
    (_ENDS, "alloc.client_status == ClientStatus.COMPLETE and bool", "bool"),
    (_STABLE, "ran or self.job.stable or", "ran or"),
    (_BEGINNINGS, "self.current, self.retried_id = latest, latest.retries", "self.current = latest"),
    (_BEGINNINGS, "if known and not changing and not self.retried_id:", "if known and not changing:"),
    (_ATTEMPTS, "        return reschedule.due_at_ns(alloc, policy)\n",
     "        return self.now_ns if asked.reschedule else reschedule.due_at_ns(alloc, policy)\n"),
    (_LINKS, "if alloc.id in links or", "if"),
    (_HEALTHY, "or health.healthy is not True or alloc.next_allocation:", "or health.healthy is not True:"),
    (_HEALTHY, "if may_end else not alloc.terminal)", "if may_end else True)"),
    (_VERSIONS, "version.version if version.stable else -1", "version.version"),
    (_NEWS, "        if alloc.client_terminal:\n", "        if alloc.terminal:\n"),
    (_COLLECT, "max(job.submit_time_ns, job.status_time_ns)", "job.submit_time_ns"),
    (_COLLECT, "bool(events) and", "not events or"),
    (_NODEWISE, "            decision.reconnected.append(alloc)\n", "            pass\n"),
    (_NODEWISE, "self.job.type == JobType.SYSBATCH and alloc.client_terminal", "False"),
    (_NODEWISE, "if alloc.desired_transition.migrate:", "if False:"),
    (_FULL_DISK, "if self.fleet.state[row] == DISK_FULL:", "if False:"),
    (_FULL_DISK, " or self.fleet.state[row] == DISK_FULL)", ")"),
    (_NODEWISE, "targeted if changed else keeping", "targeted"),
    (_NODEWISE, "targeted if changed else keeping", "keeping"),
    (_WHOLE_SYSTEM, "min(strategy.max_parallel, -(-", "max(0, -(-"),
    (_WHOLE_SYSTEM, "-(-strategy.canary * changing // 100)", "strategy.canary * changing // 100"),
    (_WHOLE_SYSTEM, "if not self.only:\n            self.deployments.fin",
     "if self.only:\n            self.deployments.fin"),
    (_STATE, "            _cancel_wait(draft, before)\n", ""),
    (_STATE, "and other.followup_eval_id == waiting.id and not other.terminal", "and False"),
    (_LIVENESS, "any(_unheard(alloc) for alloc in allocs)", "False"),
    (_LIVENESS, "now_ns - alloc.away_since_ns < wait_ns", "True"),
]  # fmt: skip

MUTATIONS = [Mutation(file, before, after, tests) for (file, tests), before, after in _TEXTS]
