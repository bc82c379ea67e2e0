"""YAML 1.1, in which `yes`, `on` and `y` are true, and 010 is 8."""

import re
from itertools import chain
from typing import Any

import yaml

from daemon.template.calls import Functions
from daemon.template.constants import bytes_of
from daemon.template.faults import TemplateFault
from daemon.template.show import general
from daemon.template.values import AnyMap, Number, Object, in_order, type_name

_TAG = "tag:yaml.org,2002:"
_BOOL, _INT, _FLOAT = (_TAG + name for name in ("bool", "int", "float"))
#: values in a document, counted each time they are referred to: a few lines can stand for billions.
_VALUES_MAX = 200_000
_INTEGER = re.compile(r"[-+]?(?:0[xX][0-9a-fA-F_]+|0[oO][0-7_]+|0[bB][01_]+|0[0-7_]*|[1-9][0-9_]*)\Z")
_REAL = re.compile(
    r"(?:[-+]?(?:\.[0-9][0-9_]*|[0-9][0-9_]*(?:\.[0-9_]*)?)(?:[eE][-+]?[0-9]+)?"
    r"|[-+]?\.(?:inf|Inf|INF)|\.(?:nan|NaN|NAN))\Z"
)
_Resolvers = dict[str | None, list[tuple[str, Any]]]


def _resolvers(known: _Resolvers, *dropped: str) -> _Resolvers:
    """As PyYAML without the dropped kinds, but with `y` and `n`, and with the numbers of Go's library."""
    tags = {_TAG + name for name in ("timestamp", "value", *dropped)}
    found = {char: [each for each in rules if each[0] not in tags] for char, rules in known.items()}
    for char in "yYnN":
        found[char] = [*found.get(char, ()), (_BOOL, re.compile(r"[yYnN]\Z"))]
    for char in "-+.0123456789":
        found[char] = [*found.get(char, ()), (_INT, _INTEGER), (_FLOAT, _REAL)]
    return found


class _Loader(yaml.SafeLoader):
    # PyYAML reads a pair of ports such as 22:22 as a number in base 60
    yaml_implicit_resolvers = _resolvers(yaml.SafeLoader.yaml_implicit_resolvers, "int", "float")
    bool_values = {**yaml.SafeLoader.bool_values, "y": True, "n": False}


class _Dumper(yaml.SafeDumper):
    yaml_implicit_resolvers = _resolvers(yaml.SafeDumper.yaml_implicit_resolvers)

    def ignore_aliases(self, data: Any) -> bool:
        """Write everything out."""
        return True


def parse_yaml(text: str) -> Any:
    """The first document. An empty text is an empty map."""
    try:
        loader = _Loader(bytes_of(text).decode(errors="replace"))
        node = loader.get_node() if loader.check_node() else None
        if node is None:
            return None if text.strip() else {}
        _count(node)
        return _typed(loader.construct_document(node))
    except yaml.YAMLError as error:
        raise ValueError(" ".join(str(error).split())) from None


def _count(top: yaml.Node) -> None:
    """Before anything is constructed, because merge keys copy what they refer to. Raises: TemplateFault."""
    count, left = 0, [top]
    while left:
        node = left.pop()
        if isinstance(node, yaml.CollectionNode):
            count += len(node.value)
            left += chain.from_iterable(node.value) if isinstance(node, yaml.MappingNode) else node.value
        if count > _VALUES_MAX:
            raise TemplateFault("too-large", f"YAML with more than {_VALUES_MAX:,} values")


def _integer(_: yaml.SafeLoader, node: yaml.ScalarNode) -> int | float:
    digits = node.value.replace("_", "")
    value = int(digits, 8 if re.fullmatch(r"[-+]?0[0-7]+", digits) else 0)
    return value if -(2**63) <= value < 2**64 else float(value)


def _typed(value: Any) -> Any:
    if isinstance(value, dict):
        return AnyMap({key: _typed(each) for key, each in value.items()})
    if isinstance(value, list | set):
        return [_typed(each) for each in value]
    return value if isinstance(value, str | int | float | None) else str(value)


def to_yaml(value: Any) -> str:
    text: str = yaml.dump(
        value, Dumper=_Dumper, default_flow_style=False, allow_unicode=True, width=2**30, sort_keys=False
    )
    return text.removesuffix("\n...\n").removesuffix("\n")


def _text(dumper: yaml.SafeDumper, value: str) -> yaml.Node:
    """Texts that would be read as something else stand in double quotes."""
    value = bytes_of(value).decode(errors="replace")
    tag = dumper.resolve(yaml.ScalarNode, value, (True, False))
    plain = "tag:yaml.org,2002:str"
    style = "|" if "\n" in value else '"' if tag != plain else None
    return dumper.represent_scalar(plain, value, style=style)


def _number(dumper: yaml.SafeDumper, value: float) -> yaml.Node:
    text = general(value)
    # a whole one looks like an int, and needs no word about its type
    tag = dumper.resolve(yaml.ScalarNode, text, (True, False))
    return dumper.represent_scalar(tag, text, style=None)


def _map(dumper: yaml.SafeDumper, value: dict[Any, Any]) -> yaml.Node:
    return dumper.represent_mapping("tag:yaml.org,2002:map", {key: value[key] for key in in_order(value)})


def _thing(dumper: yaml.SafeDumper, value: Object) -> yaml.Node:
    fields = {name.lower(): each for name, each in value.fields.items()}
    return dumper.represent_mapping("tag:yaml.org,2002:map", fields)


def _whole(dumper: yaml.SafeDumper, value: int) -> yaml.Node:
    return dumper.represent_scalar("tag:yaml.org,2002:int", str(int(value)))


def _other(_: yaml.SafeDumper, value: Any) -> yaml.Node:
    raise ValueError(f"YAML has no {type_name(value)}")


_Loader.add_constructor(_INT, _integer)
_Dumper.add_multi_representer(str, _text)
_Dumper.add_representer(str, _text)
_Dumper.add_representer(Number, lambda dumper, value: dumper.represent_data(value.value))
_Dumper.add_representer(float, _number)
_Dumper.add_multi_representer(dict, _map)
_Dumper.add_representer(dict, _map)
_Dumper.add_multi_representer(list, lambda dumper, value: dumper.represent_list(value))
_Dumper.add_representer(Object, _thing)
_Dumper.add_multi_representer(bool, lambda dumper, value: dumper.represent_bool(value))
_Dumper.add_multi_representer(int, _whole)
_Dumper.add_multi_representer(object, _other)

FUNCTIONS: Functions = {"parseYAML": parse_yaml, "toYAML": to_yaml}
