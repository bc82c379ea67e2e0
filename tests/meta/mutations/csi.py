"""Mistakes in the claims and mounts of CSI volumes."""

from __future__ import annotations

from tests.meta.mutations.mutate import Mutation

_CLAIMS = ("tests/unit/server/csi/test_claims.py",)
_MOUNTS = ("tests/unit/node/csi/test_mount_rules.py",)
_RULES = "daemon/server/csi/rules.py"

MUTATIONS = [
    Mutation("daemon/state/apply/csi.py", "other.alloc_id not in leaving", "False", _CLAIMS),
    Mutation(_RULES, "        if conflicts(claim, other):", "        if False:", _CLAIMS),
    Mutation(_RULES, "return stopped_at_ns is None or now_ns < stopped_at_ns", "return False", _CLAIMS),
    Mutation(_RULES, "retry_at_ns=now_ns + TAKEOVER_NS", "retry_at_ns=0", _CLAIMS),
    Mutation("daemon/server/csi/results.py", "if call != assigned:", "if False:", _CLAIMS),
    Mutation("daemon/server/drain/rules.py", "if alloc.id not in plugins]", "]", _CLAIMS),
    Mutation("daemon/scheduler/fit/csi.py", "each.mask | kept", "each.mask", _CLAIMS),
    Mutation("daemon/server/endpoints/jobs.py", "=denied_host_volumes(job, call.rights)", "=()", _CLAIMS),
    Mutation(
        "daemon/node/csi/mount_rules.py", "not in targets and not lives(each)", "not in targets", _MOUNTS
    ),
    Mutation("daemon/node/csi/mount_rules.py", "record.attach_index == row.attach_index", "True", _MOUNTS),
]
