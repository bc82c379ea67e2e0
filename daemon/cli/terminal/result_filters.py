"""`-t` and `-filter`: the options with which scripts select a part of a command's result."""

from collections.abc import Iterable

import click
lazy import msgspec

from daemon.model.errors import InvalidInput
lazy from daemon.model.selector import parse
lazy from daemon.nomad_json.write import to_nomad
lazy from daemon.template.faults import TemplateFault
lazy from daemon.template.render import value_renderer

#: keys of `click.Context.meta`, under which the options keep their values.
TEMPLATE, FILTER = "encamp.template", "encamp.filter"


def keep(ctx: click.Context, parameter: click.Parameter, value: str | None) -> None:
    """The callback of both options."""
    if value is not None:
        ctx.meta[f"encamp.{parameter.name}"] = value


def check_template() -> None:
    """Refuse a wrong template before the command changes anything. Raises: InvalidInput."""
    if (template := _given(TEMPLATE)) is not None:
        try:
            value_renderer(template)
        except TemplateFault as fault:
            raise InvalidInput(f"-t: {fault.message}") from fault


def _given(key: str) -> str | None:
    ctx = click.get_current_context(silent=True)
    return ctx.meta.get(key) if ctx is not None else None


def formatted(data: bytes) -> str:
    """A JSON document as it is, or rendered with the template of `-t`. Raises: InvalidInput."""
    template = _given(TEMPLATE)
    if template is None:
        return data.decode()
    try:
        return value_renderer(template)(msgspec.json.decode(data)).removesuffix("\n")
    except TemplateFault as fault:
        raise InvalidInput(
            f"-t: {fault.message}; the request itself has succeeded, and -json shows its data"
        ) from fault


def filtered[T](rows: Iterable[T]) -> list[T]:
    """The rows whose JSON fits the expression of `-filter`. Raises: InvalidInput."""
    expression = _given(FILTER)
    if expression is None:
        return list(rows)
    matches = parse(expression).matches
    return [row for row in rows if matches(to_nomad(row))]
