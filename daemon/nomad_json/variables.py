"""The shapes of variables and their locks. Pure."""

from typing import Any

from daemon.model.security.variable import Variable, VariableLock, VariableStub
from daemon.nomad_json.shapes import shape


def _without_unset(variable: VariableStub, found: dict[str, Any]) -> None:
    for key in ("Lock", "Jobs"):
        if found[key] is None:
            del found[key]


shape(VariableStub, finish=_without_unset)
shape(Variable, never_null=("items",), finish=_without_unset)
shape(VariableLock, durations=("ttl_ns", "lock_delay_ns"))
