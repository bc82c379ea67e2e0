"""The functions of job files: finds a function and calls it with values.

Theory: a function is registered with the types of its parameters. Arguments are converted before the call. Every error
is reported at the argument or at the call. Functions that read files work only when the scope has a folder, which is
never the case on a server.

Source: meanings from HCL's and Nomad's public manuals.
"""

from typing import Any

from daemon.jobspec.diagnostics import nearest
from daemon.jobspec.hcl import nodes as n
from daemon.jobspec.hcl.convert import ConversionError
from daemon.jobspec.hcl.functions.registry import CONVERT, REGISTRY, Function, load_all
from daemon.jobspec.hcl.scope import Scope, fail

#: functions of Nomad that encamp does not support, with the reason.
REFUSED = {"rsadecrypt": "store the secret with `encamp var put`, and read it in a template"}


def find(node: n.Call, scope: Scope, others: tuple[str, ...]) -> Function:
    """The function that is called. `others`: further names for a `did you mean` suggestion.

    Raises: DiagnosticError.
    """
    if node.name not in REGISTRY:
        load_all()
    function = REGISTRY.get(node.name)
    if function is None:
        if node.name in REFUSED:
            raise fail(f"the function {node.name} is not supported: {REFUSED[node.name]}", node.name_range)
        raise fail(
            f'there is no function "{node.name}"', node.name_range, nearest(node.name, [*REGISTRY, *others])
        )
    if function.reads_files and scope.folder is None:
        raise fail(f"the function {node.name} reads files, which is not allowed here", node.name_range)
    return function


def run(function: Function, node: n.Call, values: list[Any], scope: Scope) -> Any:
    """Call the function. Raises: DiagnosticError, at the wrong argument or at the call."""
    _check_count(node, function, len(values))
    converted = [_argument(node, function, at, value) for at, value in enumerate(values)]
    extra: dict[str, Any] = {"folder": scope.folder} if function.reads_files else {}
    try:
        return function.run(*converted, **extra)
    except (ValueError, OverflowError, OSError, ArithmeticError, RecursionError) as failure:
        reason = failure.strerror if isinstance(failure, OSError) and failure.strerror else str(failure)
        raise fail(f"{node.name}: {reason}", node.range) from None


def _check_count(node: n.Call, function: Function, given: int) -> None:
    least, most = function.least, None if function.rest else len(function.params)
    if given >= least and (most is None or given <= most):
        return
    wanted = str(least) if most == least else f"at least {least}" if most is None else f"{least} to {most}"
    plural = "" if wanted.endswith(" 1") or wanted == "1" else "s"
    raise fail(f"{node.name} takes {wanted} argument{plural}, not {given}", node.range)


def _argument(node: n.Call, function: Function, at: int, value: Any) -> Any:
    kind = function.params[at] if at < len(function.params) else function.rest
    assert kind is not None
    try:
        if value is None and kind != "any":
            raise ConversionError("null is not allowed")
        return CONVERT[kind](value)
    except ConversionError as failure:
        direct = at < len(node.arguments) - (1 if node.expand else 0)
        place = node.arguments[at].range if direct else node.range
        raise fail(f"{node.name}, argument {at + 1}: {failure}", place) from None
