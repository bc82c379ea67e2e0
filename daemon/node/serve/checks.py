"""The results of an allocation's checks, as people and programs get them. Pure."""

from __future__ import annotations

import hashlib

from daemon.api.allocs import CheckResult
from daemon.model.base import NS_PER_S
from daemon.model.service import Health
from daemon.node.services.checks import Checks

_WORDS = {Health.PASSING: "success", Health.WARNING: "warning", Health.FAILING: "failure"}


def results(checks: Checks) -> dict[str, CheckResult]:
    """By the id of the check."""
    found = {}
    for spec, status, result, at_ns in checks.results():
        id_ = hashlib.sha256(spec.id.encode()).hexdigest()
        found[id_] = CheckResult(
            id=id_,
            mode="readiness" if spec.check.may_fail else "healthiness",
            status=_WORDS.get(status, "pending"),
            status_code=result.code if result is not None else 0,
            output=result.output if result is not None else "encamp: waiting to run",
            timestamp=at_ns // NS_PER_S,
            group=spec.group,
            task=spec.task,
            service=spec.service,
            check=spec.check.name,
        )
    return found
