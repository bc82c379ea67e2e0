"""Reads the file of a stored object, such as a namespace or a quota. Pure.

The file is HCL or JSON. A key in JSON has its name in HCL or in the HTTP API, in any case. The limits of size and
nesting are those of job files.
"""

from collections.abc import Callable
from typing import Any

from daemon.jobspec.body import Block, Value, body_of_value
from daemon.jobspec.diagnostics import Diagnostic, DiagnosticError, ordered, render
from daemon.jobspec.jsontext import read_json
from daemon.jobspec.read import decode_text, is_json, read_plain
from daemon.jobspec.schema.blocks import BlockDef, Key, block
from daemon.jobspec.schema.build import Builder
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.source import Source
from daemon.jobspec.support import Support
from daemon.model.errors import InvalidInput

#: the names in HCL of Nomad's keys that encamp ignores with a warning.
_IGNORED_KEYS = {
    "vaultconfiguration": "vault",
    "consulconfiguration": "consul",
    "nodeidentityttl": "node_identity_ttl",
}
#: accepted in JSON, so that the output of a command can be applied again.
_SET_BY_SERVERS = ("createindex", "modifyindex", "hash")


def read_resource[T](
    data: str | bytes, name: str, definition: BlockDef, support: Support, build: Callable[[Reader, Fields], T]
) -> tuple[T, tuple[Diagnostic, ...]]:
    """The object in a file, and warnings. `build` creates the object, and reports its mistakes to the reader.

    Raises: InvalidInput, with every mistake and its line.
    """
    source, encoding_errors = decode_text(data, name)
    reader = Reader(support=support)
    reader.found += encoding_errors
    top = None if encoding_errors else _top_block(source, definition, reader)
    if top is not None:
        spec = build(reader, reader.block(definition, top, ()))
        if not any(diagnostic.is_error for diagnostic in reader.found):
            return spec, ordered(reader.found)
    noun = definition.name.replace("_", " ")
    raise InvalidInput(f"{name} is not a valid {noun} specification:\n\n{render(ordered(reader.found))}")


def read_struct(data: bytes, name: str, noun: str, struct: Any) -> tuple[Any, tuple[Diagnostic, ...]]:
    """Read a struct without inner structs. Each field is a key, and a duration loses its `_ns`."""
    keys = (
        Key(field.removesuffix("_ns"), field=field)
        for field in struct.__struct_fields__
        if field not in ("create_index", "modify_index")
    )
    definition = block(noun, "", *keys, struct=struct)

    def build(reader: Reader, fields: Fields) -> Any:
        return Builder(reader).plain(definition, fields)

    return read_resource(data, name, definition, Support(), build)


def _top_block(source: Source, definition: BlockDef, reader: Reader) -> Block | None:
    """The block that the file stands for; None after an error."""
    start = source.range(0, 0)
    if is_json(source.text):
        try:
            value = _with_hcl_names(read_json(source), definition, reader)
        except DiagnosticError as failure:
            reader.found += failure.diagnostics
            return None
        return Block(definition.name, start, [], body_of_value(value))
    document = read_plain(source)
    reader.found += document.found
    if document.body is None:
        return None
    if not definition.label:
        return Block(definition.name, start, [], document.body)
    blocks = document.body.take_blocks(definition.name, 1)
    is_alone = len(blocks) == 1 and len(list(document.body.names())) == 1
    if is_alone and len(blocks[0].labels) == 1:
        return blocks[0]
    kind = definition.name
    reader.report(f"the file must consist of one {kind} block", start, f'write {kind} "NAME" {{ ... }}')
    return None


def _normalized(name: str) -> str:
    return name.lower().replace("_", "")


def _with_hcl_names(value: Value, definition: BlockDef, reader: Reader) -> Value:
    """Rename the keys of a JSON object. Unknown keys stay, for the reader to report."""
    hcl_names = _IGNORED_KEYS | {
        _normalized(name): member.name
        for member in definition.members
        for name in (member.name, *member.json_names)
    }
    result = Value({}, value.range, keys={})
    for written, inner in value.data.items():
        if _normalized(written) in _SET_BY_SERVERS:
            continue
        name = hcl_names.get(_normalized(written), written)
        if name in result.data:
            reader.report(f'"{name}" is given twice', value.keys[written])
            continue
        child = definition.child(name)
        if child is not None and child.block is not None:
            result.data[name] = _inner_blocks(inner, child.block, reader)
        else:
            result.data[name] = inner
        result.keys[name] = value.keys[written]
    return result


def _inner_blocks(value: Value, definition: BlockDef, reader: Reader) -> Value:
    """Rename the keys of one inner block, or of a list of them."""
    if isinstance(value.data, list):
        return Value([_inner_blocks(item, definition, reader) for item in value.data], value.range)
    if not isinstance(value.data, dict):
        return value
    if not definition.label:
        return _with_hcl_names(value, definition, reader)
    # the HTTP API writes {"Name": LABEL, ...}, where HCL's JSON has {LABEL: {...}}
    for key, label in value.data.items():
        if _normalized(key) == definition.label and isinstance(label.data, str | int | float):
            content = _with_hcl_names(value, definition, reader)
            del content.data[key]
            name = str(label.data)
            return Value({name: content}, value.range, keys={name: label.range})
    return value
