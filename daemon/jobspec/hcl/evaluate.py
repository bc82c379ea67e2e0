"""The evaluator: turns syntax nodes and named values into plain values. Every error has its place in the text.

Theory: a name that is not `var`, `local` or bound by a `for` or an iterator is resolved at run time (`attr`, `meta`,
`node`, `env`, `NOMAD_...`). The whole reference stays in the result as literal `${...}` text.

Not here: unknown and marked values, as other HCL programs have them. All values are known here.

Source: HCL's syntax specification.
"""

from collections.abc import Callable, Mapping
from decimal import Decimal, DecimalException
from typing import Any

from daemon.jobspec.body import Value, kind_of, wrap
from daemon.jobspec.diagnostics import DiagnosticError, nearest
from daemon.jobspec.hcl import nodes as n
from daemon.jobspec.hcl.convert import (
    DECIMALS,
    ConversionError,
    equal,
    exact,
    tidy,
    to_bool,
    to_int,
    to_number,
    to_text,
)
from daemon.jobspec.hcl.scope import POISON, Scope, fail
from daemon.jobspec.hcl.types import read_type
from daemon.jobspec.source import Range
lazy from daemon.jobspec.hcl import functions

#: limit for the size of a result: a template in nested loops must not use up the memory.
SIZE_MAX = 4_000_000
#: limit of evaluated nodes and loop iterations for one file: about two seconds.
STEPS_MAX = 500_000


def evaluate(node: n.Node, scope: Scope) -> Any:
    """The plain value of an expression.

    Raises: DiagnosticError at the innermost place.
    """
    _count(1, node, scope)
    method = _METHODS[type(node)]
    try:
        return method(node, scope)
    except ConversionError as failure:
        raise fail(str(failure), node.range) from None


def constant(node: n.Node) -> Any:
    """The value of an expression that may not use names, such as the default of an optional attribute."""
    return evaluate(node, Scope(runtime=False))


def _count(steps: int, node: n.Node, scope: Scope) -> None:
    scope.steps[0] += steps
    if scope.steps[0] > STEPS_MAX:
        raise fail("evaluating this file takes too many steps", node.range)


def locate(node: n.Node, scope: Scope) -> Value:
    """The value with places. Elements of literal lists and objects have their own places."""
    if isinstance(node, n.TupleNode):
        return Value([locate(each, scope) for each in node.items], node.range)
    if isinstance(node, n.ObjectNode):
        data: dict[str, Value] = {}
        keys: dict[str, Range] = {}
        for key_node, value_node in node.items:
            key = _new_key(key_node, scope, data)
            data[key] = locate(value_node, scope)
            keys[key] = key_node.range
        return Value(data, node.range, keys)
    return wrap(evaluate(node, scope), node.range)


def _as[T](convert: Callable[[Any], T], node: n.Node, scope: Scope, where: str) -> T:
    """The value of a node, converted. `where` begins the error if that is not possible."""
    value = evaluate(node, scope)
    try:
        return convert(value)
    except ConversionError as failure:
        raise fail(f"{where} {failure}", node.range) from None


def _new_key(node: n.Node, scope: Scope, taken: Mapping[str, Any]) -> str:
    key = _as(to_text, node, scope, "as a key")
    if key in taken:
        raise fail(f'the key "{key}" is given twice', node.range)
    return key


def _literal(node: n.Literal, scope: Scope) -> Any:
    return node.value


def _broken(node: n.Broken, scope: Scope) -> Any:
    raise DiagnosticError


def _template(node: n.Template, scope: Scope) -> Any:
    if len(node.parts) == 1 and isinstance(node.parts[0], n.Node):
        only = node.parts[0]
        if not isinstance(only, n.TemplateIf | n.TemplateFor):
            return evaluate(only, scope)
    return _text(node.parts, scope, node.range)


def _text(parts: list[str | n.Node], scope: Scope, place: Range) -> str:
    pieces: list[str] = []
    size = 0
    for part in parts:
        if isinstance(part, str):
            piece = part
        elif isinstance(part, n.TemplateIf):
            chosen = part.then if _condition(part.condition, scope) else part.otherwise
            piece = _text(chosen, scope, part.range)
        elif isinstance(part, n.TemplateFor):
            iterations = _iterate(part.collection, part.names, scope)
            piece = "".join(_text(part.body, inner, part.range) for inner in iterations)
        else:
            piece = _as(to_text, part, scope, "in a template")
        size += len(piece)
        if size > SIZE_MAX:
            raise fail("this template produces too much text", place)
        pieces.append(piece)
    return "".join(pieces)


def _condition(node: n.Node, scope: Scope) -> bool:
    return _as(to_bool, node, scope, "as a condition")


def _iterate(node: n.Node, names: list[str], scope: Scope) -> list[Scope]:
    collection = evaluate(node, scope)
    if isinstance(collection, dict):
        pairs: list[tuple[Any, Any]] = sorted(collection.items())
    elif isinstance(collection, list | tuple):
        pairs = list(enumerate(collection))
    else:
        raise fail(f"a list or an object is needed here, not {kind_of(collection)}", node.range)
    _count(len(pairs), node, scope)
    if len(names) == 1:
        return [scope.child({names[0]: value}) for _, value in pairs]
    return [scope.child({names[0]: key, names[1]: value}) for key, value in pairs]


def root_of(node: n.Node) -> n.Name | None:
    """The name at the beginning of a reference (`a.b[0].c`); None when the expression is not a reference."""
    while True:
        if isinstance(node, n.Name):
            return node
        if isinstance(node, n.GetAttr) or (isinstance(node, n.Index) and isinstance(node.key, n.Literal)):
            node = node.object
        else:
            return None


def _runtime_text(node: n.Node, scope: Scope) -> str | None:
    root = root_of(node)
    if root is None or root.name in scope.names:
        return None
    _need_runtime(root, scope)
    return "${" + root.range.to(node.range).text.strip() + "}"


def _need_runtime(root: n.Name, scope: Scope) -> None:
    if not scope.runtime:
        advice = f'put strings in quotes: "{root.name}"'
        raise fail(f'there is no value named "{root.name}" here', root.range, advice)


def _name(node: n.Name, scope: Scope) -> Any:
    if node.name in scope.names:
        held = scope.names[node.name]
        if isinstance(held, dict) and any(each is POISON for each in held.values()):
            raise DiagnosticError
        return held
    _need_runtime(node, scope)
    return "${" + node.name + "}"


def _get_attr(node: n.GetAttr, scope: Scope) -> Any:
    literal = _runtime_text(node, scope)
    if literal is not None:
        return literal
    return attribute(_root(node.object, scope), node.name, node.name_range, _label(node.object, scope))


def _root(node: n.Node, scope: Scope) -> Any:
    """The object of a reference. For `var` and `local`, an error in another member does not matter."""
    if isinstance(node, n.Name) and node.name in scope.names:
        return scope.names[node.name]
    return evaluate(node, scope)


def _label(node: n.Node, scope: Scope) -> str:
    return scope.labels.get(node.name, "") if isinstance(node, n.Name) else ""


def attribute(held: Any, name: str, place: Range, label: str = "") -> Any:
    """`held.name`: an attribute of an object."""
    if isinstance(held, dict):
        if name in held:
            if held[name] is POISON:
                raise DiagnosticError
            return held[name]
        what = f'no {label} named "{name}" is declared' if label else f'there is no attribute "{name}" here'
        raise fail(what, place, nearest(name, held))
    raise fail(f'{kind_of(held)} has no attribute "{name}"', place)


def _index(node: n.Index, scope: Scope) -> Any:
    literal = _runtime_text(node, scope)
    if literal is not None:
        return literal
    held = _root(node.object, scope)
    return element(held, evaluate(node.key, scope), node.key.range, _label(node.object, scope))


def element(held: Any, key: Any, place: Range, label: str = "") -> Any:
    """`held[key]`: an element of a list or an object."""
    if isinstance(held, dict):
        return attribute(held, to_text(key), place, label)
    if isinstance(held, list | tuple):
        at = to_int(key)
        if 0 <= at < len(held):
            return held[at]
        raise fail(f"there is no element {at} in a list of {len(held)}", place)
    raise fail(f"{kind_of(held)} has no elements", place)


def _splat(node: n.Splat, scope: Scope) -> Any:
    held = evaluate(node.object, scope)
    items = [] if held is None else held if isinstance(held, list | tuple) else [held]
    result = []
    for item in items:
        for place, step in node.steps:
            if isinstance(step, str):
                item = attribute(item, step, place)
            else:
                item = element(item, evaluate(step, scope), place)
        result.append(item)
    return result


def _call(node: n.Call, scope: Scope) -> Any:
    """Call a function. Functions get values, but `try`, `can` and `convert` get the expressions themselves."""
    if node.name in _SEE_EXPRESSIONS:
        return _SEE_EXPRESSIONS[node.name](node, scope)
    function = functions.find(node, scope, (*_SEE_EXPRESSIONS,))
    values = [evaluate(each, scope) for each in node.arguments]
    if node.expand:
        last = values.pop()
        if not isinstance(last, list | tuple):
            raise fail("only a list can be expanded with ...", node.arguments[-1].range)
        values += last
    return functions.run(function, node, values, scope)


def _try(node: n.Call, scope: Scope) -> Any:
    if not node.arguments:
        raise fail("try takes at least 1 argument, not 0", node.range)
    for each in node.arguments[:-1]:
        try:
            return evaluate(each, scope)
        except DiagnosticError:
            continue
    return evaluate(node.arguments[-1], scope)


def _can(node: n.Call, scope: Scope) -> bool:
    if len(node.arguments) != 1:
        raise fail(f"can takes 1 argument, not {len(node.arguments)}", node.range)
    try:
        evaluate(node.arguments[0], scope)
    except DiagnosticError:
        return False
    return True


def _convert(node: n.Call, scope: Scope) -> Any:
    if len(node.arguments) != 2:
        raise fail(f"convert takes 2 arguments, not {len(node.arguments)}", node.range)
    value = evaluate(node.arguments[0], scope)
    try:
        return read_type(node.arguments[1], constant).convert(value)
    except ConversionError as failure:
        raise fail(f"convert: {failure}", node.arguments[0].range) from None


_SEE_EXPRESSIONS = {"try": _try, "can": _can, "convert": _convert}


def _tuple(node: n.TupleNode, scope: Scope) -> Any:
    return [evaluate(each, scope) for each in node.items]


def _object(node: n.ObjectNode, scope: Scope) -> Any:
    result: dict[str, Any] = {}
    for key, value in node.items:
        result[_new_key(key, scope, result)] = evaluate(value, scope)
    return result


def _for(node: n.For, scope: Scope) -> Any:
    iterations = _iterate(node.collection, node.names, scope)
    if node.condition is not None:
        iterations = [inner for inner in iterations if _condition(node.condition, inner)]
    if node.key is None:
        return [evaluate(node.value, inner) for inner in iterations]
    result: dict[str, Any] = {}
    for inner in iterations:
        key = _as(to_text, node.key, inner, "as a key")
        value = evaluate(node.value, inner)
        if node.group:
            result.setdefault(key, []).append(value)
        elif key in result:
            advice = "add ... after the value to group by key"
            raise fail(f'two elements have the key "{key}"', node.key.range, advice)
        else:
            result[key] = value
    return result


def _unary(node: n.Unary, scope: Scope) -> Any:
    return unary(node.operator, evaluate(node.operand, scope))


def _binary(node: n.Binary, scope: Scope) -> Any:
    value = evaluate(node.first, scope)
    for operator, right in node.rest:
        if operator in ("&&", "||"):
            left = to_bool(value)
            value = left if left is (operator == "||") else to_bool(evaluate(right, scope))
        elif operator in ("==", "!="):
            value = equal(value, evaluate(right, scope)) is (operator == "==")
        else:
            value = binary(operator, value, evaluate(right, scope))
    return value


def _conditional(node: n.Conditional, scope: Scope) -> Any:
    return evaluate(node.then if _condition(node.condition, scope) else node.otherwise, scope)


_METHODS: dict[type[n.Node], Callable[[Any, Scope], Any]] = {
    n.Literal: _literal,
    n.Broken: _broken,
    n.Template: _template,
    n.Name: _name,
    n.GetAttr: _get_attr,
    n.Index: _index,
    n.Splat: _splat,
    n.Call: _call,
    n.TupleNode: _tuple,
    n.ObjectNode: _object,
    n.For: _for,
    n.Unary: _unary,
    n.Binary: _binary,
    n.Conditional: _conditional,
}


# Arithmetic, comparison and logic on plain values.

_ARITHMETIC: dict[str, Callable[[Decimal, Decimal], Decimal]] = {
    "+": DECIMALS.add,
    "-": DECIMALS.subtract,
    "*": DECIMALS.multiply,
    "/": DECIMALS.divide,
    "%": DECIMALS.remainder,
}
_ORDER: dict[str, Callable[[int | float, int | float], bool]] = {
    "<": lambda left, right: left < right,
    ">": lambda left, right: left > right,
    "<=": lambda left, right: left <= right,
    ">=": lambda left, right: left >= right,
}


def unary(operator: str, value: Any) -> Any:
    """`-value`, `!value`.

    Raises: ConversionError.
    """
    if operator == "!":
        return not to_bool(value)
    return tidy(-exact(to_number(value)))


def binary(operator: str, left: Any, right: Any) -> Any:
    """`left operator right` for numbers.

    Raises: ConversionError, also for a division by zero.
    """
    first, second = to_number(left), to_number(right)
    if operator in _ORDER:
        return _ORDER[operator](first, second)
    if operator in "/%" and second == 0:
        raise ConversionError("division by zero")
    try:
        return tidy(_ARITHMETIC[operator](exact(first), exact(second)))
    except DecimalException:
        raise ConversionError("the result cannot be represented") from None
