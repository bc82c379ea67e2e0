"""`-t` and `-filter`: the options with which scripts select a part of a command's result."""

from collections.abc import Iterable

import click

from daemon.model.errors import InvalidInput

#: keys of `click.Context.meta`, under which the options keep their values.
TEMPLATE, FILTER = "encamp.template", "encamp.filter"


def keep(ctx: click.Context, parameter: click.Parameter, value: str | None) -> None:
    """The callback of both options."""
    if value is not None:
        ctx.meta[f"encamp.{parameter.name}"] = value


def check_template() -> None:
    """Refuse a wrong template before the command changes anything. Raises: InvalidInput."""
    if (template := _given(TEMPLATE)) is not None:
        from daemon.template.faults import TemplateFault
        from daemon.template.render import value_renderer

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
    import msgspec

    from daemon.template.faults import TemplateFault
    from daemon.template.render import value_renderer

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
    from daemon.model.selector import parse
    from daemon.nomad_json.write import to_nomad

    matches = parse(expression).matches
    return [row for row in rows if matches(to_nomad(row))]
