"""Mistakes about who runs under which name, and in which order tasks go down and come up."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_CORE = ("tests/unit/node/runner/test_cores.py",)
_ALLOC = ("daemon/node/runner/alloc_core.py", _CORE)
_TASK = ("daemon/node/runner/task_core.py", _CORE)
_ORDER = ("daemon/node/runner/order.py", _CORE)
_NAMES = ("daemon/node/runner/exclusive.py", ("tests/unit/node/test_agent.py",))
_STARTS = ("daemon/node/drivers/starts.py", ("tests/unit/node/drivers/test_starts.py",))
_TWINS = ("daemon/server/nodes/duplicate_agents.py", ("tests/unit/server/nodes/test_duplicate_agents.py",))
_CLIENT_STOP = ("daemon/node/client_stop.py", ("tests/unit/node/test_store.py",))
_HEARTBEAT = ("daemon/server/nodes/heartbeat.py", ("tests/unit/server/nodes/test_heartbeat.py",))
_GROWTH = ("daemon/server/nodes/heartbeat.py", ("tests/system/test_simulated_growth.py", "-m", "not long"))
_ARRIVALS = ("daemon/server/nodes/arrivals.py", ("tests/unit/server/nodes/test_arrivals.py",))
_HANDOVER = ("daemon/server/nodes/handover.py", ("tests/unit/server/nodes/test_handover.py",))
_DEVICES = ("daemon/node/devices/manager.py", ("tests/unit/node/devices/test_manager.py",))
_TASK_CONFIG = ("daemon/node/runner/taskconfig.py", ("tests/unit/node/devices/test_manager.py",))
_NETWORK = ("daemon/node/network/plan.py", ("tests/unit/node/network/test_plan.py",))
_NETWORKS = ("daemon/node/network/networks.py", ("tests/system/node/test_network_upkeep.py",))
_TASK_RUNNER = ("daemon/node/runner/task_runner.py", ("tests/unit/node/test_store.py",))
_BATCHES = ("daemon/aio/batches.py", ("tests/unit/aio/test_batches.py",))
_LOGS = ("plugins/logs/rotate.py", ("tests/unit/plugins/logs/test_rotate.py",))

_TEXTS: list[tuple[tuple[str, tuple[str, ...]], str, str]] = [
    (_ALLOC, "RUNNING and self.record.restart is None:", "RUNNING:"),
    (_ALLOC, "wanted = self.record.started and not self.record.forced", "wanted = self.record.started"),
    (_TASK, " and not self.record.is_anew", ""),
    (_TASK, "(now_ns) if self.spec.shutdown_delay_ns else", "(now_ns) if False else"),
    (_ORDER, "is_over or task.spec.role in SIDECARS", "is_over"),
    (_ORDER, "return effects, False", "pass"),
    (_NAMES, "(is_leaving and same_name) or", ""),
    (_NAMES, "is_leaving and same_name", "same_name"),
    (_STARTS, "if ends >= ENDS_MAX:", "if False:"),
    (_STARTS, "await asyncio.wait([work], timeout=_ALONE_S)", "pass"),
    (_TWINS, "if write.number <= known.former_number:", "if False:"),
    (_TWINS, "write.writer == known.duplicate and now_s - known.heard_s > takeover_after_s(interval_s)", "False"),
    (_CLIENT_STOP, "(0.0 if self._heard.is_set() else self._before_s)", "0.0"),
    (_HEARTBEAT, "now_s - self._credit_s + extra_s", "now_s - self._credit_s"),
    (_GROWTH, "self._seen.pop(node_id, None)", "self._seen = {k: v for k, v in self._seen.items() if k != node_id}"),
    (_ARRIVALS, "len(self._nodes) - self._counted >= CROWD_MIN", "len(self._nodes) >= CROWD_MIN"),
    (_ARRIVALS, "self._expected_s = now_s", "pass"),
    (_HANDOVER, "job.type not in _EVERYWHERE", "True"),
    (_HANDOVER, "other != node_id for other", "True for other"),
    (_DEVICES, "if not device.healthy:", "if False:"),
    (_DEVICES, "found, failure = (), error.message", "return False"),
    (_TASK_CONFIG, "**delivered.env, **devices.env}", "**delivered.env}"),
    (_TASK_RUNNER, "            self._aborted = effect.attempt\n", ""),
    (_TASK_RUNNER, "if why := self.context.unstored:", 'if why := "":'),
    (_BATCHES, "if len(batch) == 1:", "if True:"),
    (_NETWORKS, "self._mark(new, is_complete=False)", "pass"),
    (_NETWORK, "(start + step) % count", "step"),
    (_NETWORK, "port.to if port.to > 0 else port.value", "port.to or port.value"),
    (_NETWORKS, "if not is_ours or not self._leases:", "if False:"),
    (_NETWORKS, "if not is_ours and not is_gone:", "if False:"),
    (_LOGS, "is_gone = not self._is_there()", "is_gone = False"),
    (_LOGS, "if size >= self._file_max_bytes + self._line_max_bytes:", "if True:"),
]  # fmt: skip

MUTATIONS = [Mutation(file, before, after, tests) for (file, tests), before, after in _TEXTS]
