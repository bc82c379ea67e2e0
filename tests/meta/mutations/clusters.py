"""Mistakes in the care of the servers, and in what a restored state keeps."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_PILOT = ("daemon/server/autopilot/rules.py", ("tests/unit/server/autopilot/test_rules.py",))
_INCOMING = (
    "daemon/state/snapshots/incoming.py",
    ("tests/unit/server/test_backups.py", "tests/unit/state/apply/test_restore.py"),
)
_LEVELS = ("daemon/state/levels.py", ("tests/unit/server/autopilot/test_controller.py", "-k", "cannot_read"))

_TEXTS: list[tuple[tuple[str, tuple[str, ...]], str, str]] = [
    (_PILOT, "{id_: self.healthy_since_s.get(id_, observed.now_s) for id_ in well}", "dict.fromkeys(well, 0.0)"),
    (_PILOT, "record.feature_level if record is not None else 0", "record.feature_level if record else 9"),
    (_PILOT, "if left < max(VOTERS_MIN, config.min_quorum):", "if False:"),
    (_PILOT, "if healthy < left // 2 + 1:", "if False:"),
    (_PILOT, "is_replaced = len(voters) % 2 == 0 or config.min_quorum > 0", "is_replaced = True"),
    (_PILOT, "if is_replaced and silence_ns >= config.replaced_server_threshold_ns:", "if is_replaced:"),
    (_PILOT, "if observed.now_s - since_s >= JOINING_S", ""),
    (_PILOT, "        and observed.last_index - member.last_index <= config.max_trailing_logs\n", ""),
    (_INCOMING, "if ours.get(key.id) is None and not", "if not"),
    (_INCOMING, "        new.cluster_id = old.cluster_id\n", ""),
    (_INCOMING, "        new.membership = old.membership\n", ""),
    (_INCOMING, "dict.fromkeys(TOPICS, new.index)", "new.table_indexes"),
    (_INCOMING, "0 if new.cluster_id == old.cluster_id else LEAP", "0"),
    (_LEVELS, "if needed.level <= state.feature_level:", "if True:"),
]  # fmt: skip

MUTATIONS = [Mutation(file, before, after, tests) for (file, tests), before, after in _TEXTS]
