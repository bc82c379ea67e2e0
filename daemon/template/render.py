"""Renders a template: the way into this package."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from fnmatch import fnmatchcase
from functools import cache
from types import MethodType
from typing import Any

from daemon.template import operations
from daemon.template.calls import Functions
from daemon.template.faults import TemplateFault, Waits
from daemon.template.functions import (
    json_text,
    maps,
    numbers,
    spew,
    sprig_certificates,
    sprig_lists,
    sprig_more,
    sprig_random,
    sprig_text,
    sprig_times,
    toml_text,
    yaml_text,
)  # fmt: skip
from daemon.template.functions import text as texts
from daemon.template.functions.addresses import render_address
from daemon.template.functions.lookups import LOOKUPS, Lookups
from daemon.template.nodes import Tree
from daemon.template.parser import parse
from daemon.template.run import Run
from daemon.template.sources import Sources
from daemon.template.values import NOTHING

#: functions that reach beyond the template's own data.
DENIED = ("executeTemplate", "plugin", "writeToFile")
_SPRIG = {
    **sprig_text.FUNCTIONS, **sprig_lists.FUNCTIONS, **sprig_more.FUNCTIONS, **sprig_times.FUNCTIONS,
    **sprig_random.FUNCTIONS, **sprig_certificates.FUNCTIONS,
}  # fmt: skip
#: sprig has a second form of these that returns an error instead of panicking; in a template both fail alike.
_MUST = (
    "append", "chunk", "compact", "deepCopy", "first", "has", "initial", "last", "merge", "mergeOverwrite", "prepend",
    "push", "regexFind", "regexFindAll", "regexMatch", "regexReplaceAll", "regexReplaceAllLiteral", "regexSplit",
    "rest", "reverse", "slice", "toJson", "toPrettyJson", "toRawJson", "uniq", "without",
)  # fmt: skip
MUST_FORMS = tuple(f"sprig_must{name[0].upper()}{name[1:]}" for name in _MUST)
_SPRIG |= {f"must{name[0].upper()}{name[1:]}": _SPRIG[name] for name in _MUST}
_PURE: Functions = {
    **operations.FUNCTIONS, **texts.FUNCTIONS, **numbers.FUNCTIONS, **json_text.FUNCTIONS, **yaml_text.FUNCTIONS,
    **toml_text.FUNCTIONS, **maps.FUNCTIONS, **spew.FUNCTIONS,
    **{f"sprig_{name}": call for name, call in _SPRIG.items()},
}  # fmt: skip
#: functions whose result may depend on the time of the render.
TIMED = ("timestamp", *(f"sprig_{name}" for name in (*sprig_times.CLOCK, *sprig_certificates.CERTIFICATES)))
#: these depend on the render.
_OTHERS = frozenset(
    {"and", "or", "sockaddr", *DENIED, *LOOKUPS, *TIMED, *(f"sprig_{name}" for name in sprig_random.DRAWS)}
)
NAMES = frozenset(_PURE) | _OTHERS
#: the functions whose parameters the reference shows.
SIGNATURES: Functions = {
    **_PURE,
    **{
        f"sprig_{name}": call
        for table in (sprig_times.CLOCK, sprig_random.DRAWS, sprig_certificates.CERTIFICATES)
        for name, call in table.items()
    },
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Options:
    """`strict`: a missing key of a map is an error. `denied`: functions that are switched off, also with `*`."""

    left: str = ""
    right: str = ""
    strict: bool = False
    denied: Sequence[str] = DENIED
    #: `index` waits for an item that a variable lacks.
    awaits_items: bool = False


def read(text: str, options: Options) -> Tree:
    """Parse a template, which can then be rendered again and again. Raises: TemplateFault."""
    return parse(text, NAMES, options.left or "{{", options.right or "}}")


def value_renderer(text: str) -> Callable[[Any], str]:
    """A function that renders one value, with the template functions that read nothing. Both raise TemplateFault."""
    parsed = parse(text, _PURE)
    return lambda value: Run(parsed, _PURE, strict=True).text(value)


def render(template: Tree, sources: Sources, options: Options) -> str:
    """The text that a template makes of the data. Raises: TemplateFault; Waits, when data is missing."""
    lookups = Lookups(sources)

    def sockaddr(expression: str) -> str:
        try:
            return render_address("{{" + expression + "}}", sources.interfaces())
        except TemplateFault as fault:
            # its place is one in the expression
            raise ValueError(fault.message) from fault

    def execute_template(name: str, *value: Any) -> str:
        return run.call_template(name, value[0] if value else NOTHING)

    functions: dict[str, Callable[..., Any]] = {
        **_PURE,
        **lookups.functions,
        **_sprig_of(sources),
        "sockaddr": sockaddr,
        "executeTemplate": execute_template,
        **dict.fromkeys(("plugin", "writeToFile"), _denied),
    }
    if options.awaits_items:
        functions["index"] = lookups.awaited_item
    functions.update(dict.fromkeys(_matching(tuple(options.denied)), _denied))
    run = Run(template, functions, strict=options.strict)
    try:
        found = run.text()
    except TemplateFault as fault:
        if lookups.missing:
            # it may come from the gap
            raise Waits(lookups.missing) from fault
        raise
    if lookups.missing:
        raise Waits(lookups.missing)
    return found


def _sprig_of(sources: Sources) -> Functions:
    """The functions of sprig that need the time or randomness."""
    draws = sprig_random.Draws(sources.seed)
    owners = (
        (sprig_times.CLOCK, sprig_times.Clock(sources.now)),
        (sprig_random.DRAWS, draws),
        (sprig_certificates.CERTIFICATES, sprig_certificates.Certificates(sources, draws)),
    )
    return {
        f"sprig_{name}": MethodType(call, owner) for table, owner in owners for name, call in table.items()
    }


@cache
def _matching(patterns: tuple[str, ...]) -> list[str]:
    """The functions with these names."""
    return [name for name in NAMES if any(fnmatchcase(name, pattern) for pattern in patterns)]


def _denied(*_: str) -> str:
    raise TemplateFault("denied", "this function is disabled")
