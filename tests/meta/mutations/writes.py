"""Mistakes about writes that come twice, and about what older versions know."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_TABLE = ("daemon/state/write_table.py", ("tests/unit/state/test_write_table.py",))
_LEVELS = ("daemon/model/levels.py", ("tests/unit/scheduler/fit/test_newer_blocks.py",))
_NODES = ("daemon/scheduler/fit/feasible.py", ("tests/unit/scheduler/fit/test_newer_blocks.py",))
_CRON = ("daemon/jobspec/cron.py", ("tests/unit/jobspec/test_cron.py",))

_TEXTS: list[tuple[tuple[str, tuple[str, ...]], str, str]] = [
    (_TABLE, "if write.number == latest.number:", "if False:"),
    (_TABLE, "if write.number < latest.number:", "if False:"),
    (_TABLE, "write.since >= self.forgotten", "True"),
    (_TABLE, "self._by_age.pop(row.writer, None)", "pass"),
    (_TABLE, "key=lambda row: row.index", "key=lambda row: row.writer"),
    (_LEVELS, "if one != way.default)", "if way.level)"),
    (_NODES, "int(word) >= level", "int(word) >= 1"),
    (_NODES, "        level_needed(job, group),\n        job.node_pool,", "        job.node_pool,"),
    (_CRON, "first if first <= second else", "second if first <= second else"),
    (_CRON, "start = wall - timedelta(seconds=1)", "start = wall"),
]  # fmt: skip

MUTATIONS = [Mutation(file, before, after, tests) for (file, tests), before, after in _TEXTS]
