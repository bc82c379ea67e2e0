"""From a tree and data to text."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from daemon.template import nodes as n
from daemon.template.budget import ITEM, TEXT_MAX, Budget, weight
from daemon.template.calls import Functions, fit, fit_constant, signature
from daemon.template.faults import Kind, TemplateFault, Waits
from daemon.template.show import shown
from daemon.template.values import (
    NOTHING,
    Int64,
    Items,
    Loop,
    Number,
    Object,
    in_order,
    is_integer,
    missing,
    searched,
    truth,
    type_name,
)

#: what one render may take: parts that are looked at, and templates that call one another.
_STEPS_MAX = 500_000
_DEPTH_MAX = 60
#: no value from a command before.
_ABSENT: Any = object()


class _Break(Exception):
    pass


class _Continue(Exception):
    pass


@dataclass(slots=True)
class _Variable:
    name: str
    value: Any


class Run:
    """One render. `strict`: a missing key of a map is an error."""

    def __init__(self, tree: n.Tree, functions: Functions, *, strict: bool = False) -> None:
        self._tree = tree
        self._functions = functions
        self._strict = strict
        self._pieces: list[str] = []
        self._budget = Budget()
        self._length = self._steps = self._depth = 0
        #: names and values; the last of a name counts.
        self._variables: list[_Variable] = [_Variable("", NOTHING)]

    def text(self, value: Any = NOTHING) -> str:
        """Render, with a value for `.` and `$`. Raises: TemplateFault, Waits."""
        self._variables[0] = _Variable("", value)
        try:
            self._walk(self._tree.body, value)
        except RecursionError:
            raise TemplateFault("depth", "blocks are nested too deep", 0) from None
        return "".join(self._pieces)

    def call_template(self, name: str, value: Any = NOTHING, at: int = -1) -> str:
        """The text of a defined template."""
        before, self._pieces = self._pieces, []
        try:
            self._call(name, value, at)
            return "".join(self._pieces)
        finally:
            self._pieces = before

    # parts

    def _write(self, text: str, at: int) -> None:
        self._length += len(text)
        if self._length > TEXT_MAX:
            raise TemplateFault("too-large", f"the text is longer than {TEXT_MAX >> 20} MiB", at)
        self._pieces.append(text)

    def _spend(self, value: Any, at: int, *, is_copy: bool = False) -> None:
        """Pay for a list or map that is written out, or only copied."""
        if isinstance(value, list | dict):
            try:
                self._budget.spend(ITEM * len(value) if is_copy else weight(value))
            except TemplateFault as fault:
                fault.at = at
                raise

    def _step(self, part: n.Part) -> None:
        """Raises: TemplateFault, when a template would never end."""
        self._steps += 1
        if self._steps > _STEPS_MAX:
            at = part.pipe.at if isinstance(part, n.Show | n.If | n.Range) else 0
            raise TemplateFault("too-large", f"more than {_STEPS_MAX:,} steps are needed", at)

    def _walk(self, body: n.Body, dot: Any) -> None:
        for part in body:
            self._step(part)
            match part:
                case n.Literal():
                    self._write(part.text, 0)
                case n.Show(pipe):
                    value = self._pipe(pipe, dot)
                    if not pipe.sets:
                        self._spend(value, pipe.at)
                        self._write(shown(value), pipe.at)
                case n.If():
                    self._if(part, dot)
                case n.Range():
                    self._range(part, dot)
                case n.Call(at, name, argument):
                    self._call(name, NOTHING if argument is None else self._pipe(argument, dot), at)
                case n.Jump(ends):
                    raise _Break if ends else _Continue

    def _if(self, part: n.If, dot: Any) -> None:
        before = len(self._variables)
        value = self._pipe(part.pipe, dot)
        if truth(value):
            self._walk(part.then, value if part.changes_dot else dot)
        else:
            self._walk(part.other, dot)
        del self._variables[before:]

    def _range(self, part: n.Range, dot: Any) -> None:
        before = len(self._variables)
        names = part.pipe.sets
        value = self._pipe(part.pipe._replace(sets=()), dot)
        self._spend(value, part.pipe.at, is_copy=True)
        is_empty = True
        for key, each in self._items(value, part.pipe):
            is_empty = False
            self._step(part)
            self._set(names[-1:], each, part.pipe)
            self._set(names[:-1], key, part.pipe)
            try:
                self._walk(part.each, each)
            except _Break:
                break
            except _Continue:
                pass
            finally:
                del self._variables[before:]
        if is_empty:
            self._walk(part.other, dot)

    def _items(self, value: Any, pipe: n.Pipe) -> Iterator[tuple[Any, Any]]:
        if value is NOTHING:
            return iter(())
        if isinstance(value, dict):
            return ((key, value[key]) for key in in_order(value))
        if isinstance(value, list):
            return iter(enumerate(list(value)))
        if isinstance(value, Loop):
            return enumerate(map(Int64, value.numbers))
        if is_integer(value) and len(pipe.sets) < 2:
            return ((number, type(value)(number)) for number in range(value))
        raise TemplateFault("not-iterable", f"{type_name(value)} cannot be ranged over", pipe.at)

    def _call(self, name: str, dot: Any, at: int) -> None:
        body = self._tree.defined.get(name)
        if body is None:
            raise TemplateFault("unknown-template", f'there is no template "{name}"', at)
        if self._depth >= _DEPTH_MAX:
            raise TemplateFault("depth", f"more than {_DEPTH_MAX} templates call one another", at)
        outside, self._variables = self._variables, [_Variable("", dot)]
        self._depth += 1
        try:
            self._walk(body, dot)
        finally:
            self._depth -= 1
            self._variables = outside

    # values

    def _pipe(self, pipe: n.Pipe, dot: Any) -> Any:
        value = _ABSENT
        for command in pipe.commands:
            value = self._command(command, dot, value)
            value = NOTHING if value is None else value
        self._set(pipe.sets, value, pipe)
        return value

    def _set(self, names: Sequence[str], value: Any, pipe: n.Pipe) -> None:
        for name in names:
            if pipe.declares:
                self._variables.append(_Variable(name, value))
            else:
                self._variable(name, pipe.at).value = value

    def _variable(self, name: str, at: int) -> _Variable:
        for variable in reversed(self._variables):
            if variable.name == name:
                return variable
        raise TemplateFault("undefined-variable", f"the variable ${name} is not declared", at)

    def _command(self, command: Sequence[n.Node], dot: Any, final: Any) -> Any:
        first, arguments = command[0], command[1:]
        if isinstance(first, n.Function):
            return self._function(first, arguments, dot, final)
        if isinstance(first, n.Nil):
            raise TemplateFault("nil-command", "nil alone cannot be printed", first.at)
        if isinstance(first, n.Field | n.Variable | n.Chain) and first.names:
            return self._fields(self._start(first, dot), first, arguments, dot, final)
        if arguments or final is not _ABSENT:
            raise TemplateFault(
                "not-a-function", "this is not a function, so it takes no arguments", first.at
            )
        return self._value(first, dot)

    def _start(self, node: n.Node, dot: Any) -> Any:
        """What the fields of a node belong to."""
        match node:
            case n.Variable(at, name, _):
                return self._variable(name, at).value
            case n.Chain(_, start, _):
                return self._value(start, dot)
        return dot

    def _value(self, node: n.Node, dot: Any) -> Any:
        match node:
            case n.Text(_, value) | n.Constant(_, value) | n.Bool(_, value):
                return value
            case n.Field() | n.Variable() | n.Chain():
                return self._fields(self._start(node, dot), node, (), dot, _ABSENT)
            case n.Function():
                return self._function(node, (), dot, _ABSENT)
            case n.Pipe():
                return self._pipe(node, dot)
            case n.Nil():
                return None
        return dot

    def _fields(
        self,
        value: Any,
        node: n.Field | n.Variable | n.Chain,
        arguments: Sequence[n.Node],
        dot: Any,
        final: Any,
    ) -> Any:
        """Follow the fields. Only the last one can be a method that takes arguments."""
        for at, name in enumerate(node.names):
            is_last = at == len(node.names) - 1
            value = self._field(
                value, name, node.at, arguments if is_last else (), dot, final if is_last else _ABSENT
            )
        return value

    def _field(
        self, value: Any, name: str, at: int, arguments: Sequence[n.Node], dot: Any, final: Any
    ) -> Any:
        if value is NOTHING:
            if self._strict:
                self._fail("missing-key", f"there is no field {name}: there is no data here", at)
            return NOTHING
        if value is None:
            self._fail("nil-pointer", f"cannot read the field {name} of a missing value", at)
        method = value.method(name) if isinstance(value, Object | Items | Number) else None
        if method is not None:
            return self._apply(name, method, arguments, at, dot, final)
        table = value.fields if isinstance(value, Object) else value
        if not isinstance(table, dict) or (isinstance(value, Object) and name not in table):
            known = (
                f": there are {', '.join([*value.fields, *value.methods])}"
                if isinstance(value, Object)
                else ""
            )
            self._fail("no-field", f"{type_name(value)} has no field {name}{known}", at)
        if arguments or final is not _ABSENT:
            self._fail("not-a-function", f"{name} is a value, and takes no arguments", at)
        if isinstance(value, Object):
            return value.fields[name]
        found = searched(value, name)
        if name not in found and self._strict:
            self._fail("missing-key", f'the map has no key "{name}"', at)
        return found[name] if name in found else missing(value)

    def _fail(self, kind: Kind, message: str, at: int) -> None:
        raise TemplateFault(kind, message, at)

    def _function(self, node: n.Function, arguments: Sequence[n.Node], dot: Any, final: Any) -> Any:
        if node.name in ("and", "or"):
            return self._choose(node, arguments, dot, final)
        return self._apply(node.name, self._functions[node.name], arguments, node.at, dot, final)

    def _choose(self, node: n.Function, arguments: Sequence[n.Node], dot: Any, final: Any) -> Any:
        """`and`, `or`: the first argument that decides, or the last one. Those behind it are not looked at."""
        if not arguments and final is _ABSENT:
            raise TemplateFault("arg-count", f"{node.name} takes at least 1 arguments, not 0", node.at)
        value = final
        for argument in arguments:
            value = self._value(argument, dot)
            if truth(value) == (node.name == "or"):
                return value
        return value if final is _ABSENT else final

    def _apply(self, name: str, call: Any, arguments: Sequence[n.Node], at: int, dot: Any, final: Any) -> Any:
        wants = signature(call)
        try:
            wants.check_count(name, len(arguments) + (final is not _ABSENT))
            values = [self._argument(wants.of(place), each, dot) for place, each in enumerate(arguments)]
            if final is not _ABSENT:
                values.append(fit(wants.of(len(arguments)), final))
            self._budget.weigh_call(name, values)
            result = call(*values)
            self._budget.weigh_result(name, result)
            return result
        except TemplateFault as fault:
            fault.at = at if fault.at < 0 else fault.at
            raise
        except Waits, _Break, _Continue, RecursionError:
            raise
        except Exception as error:
            raise TemplateFault("function", f"{name}: {error}", at) from error

    def _argument(self, want: str, node: n.Node, dot: Any) -> Any:
        try:
            if isinstance(node, n.Constant):
                return fit_constant(want, node.value)
            return fit(want, self._value(node, dot))
        except TemplateFault as fault:
            fault.at = node.at if fault.at < 0 else fault.at
            raise
