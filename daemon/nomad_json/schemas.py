"""JSON schemas of the structs, as their shapes write and read them. Pure."""

from typing import Any

from msgspec import inspect

from daemon.nomad_json.shapes import shape_of
from daemon.nomad_json.write import keys_of

Schema = dict[str, Any]

_SCALARS: dict[type, Schema] = {
    inspect.StrType: {"type": "string"},
    inspect.IntType: {"type": "integer", "format": "int64"},
    inspect.FloatType: {"type": "number"},
    inspect.BoolType: {"type": "boolean"},
    inspect.BytesType: {"type": "string", "contentEncoding": "base64"},
}


class Schemas:
    """Collects the schemas of structs under their names, for `components` of an OpenAPI description."""

    def __init__(self) -> None:
        self.named: dict[str, Schema] = {}
        self._names: dict[type, str] = {}

    def of(self, kind: Any) -> Schema:
        """The schema of a type; that of a struct is a reference."""
        return self._of(inspect.type_info(kind))

    def _of(self, kind: inspect.Type) -> Schema:
        match kind:
            case inspect.StructType():
                return {"$ref": f"#/components/schemas/{self._name(kind)}"}
            case inspect.UnionType(types=types):
                return _any_of(
                    [
                        {"type": "null"} if isinstance(each, inspect.NoneType) else self._of(each)
                        for each in types
                    ]
                )
            case inspect.CollectionType(item_type=item):
                return {"type": ["array", "null"], "items": self._of(item)}
            case inspect.DictType(value_type=item):
                return {"type": ["object", "null"], "additionalProperties": self._of(item)}
            case inspect.EnumType(cls=cls):
                return {"enum": [each.value for each in cls]}
            case inspect.LiteralType(values=values):
                return {"enum": list(values)}
        return dict(_SCALARS.get(type(kind), {}))

    def _name(self, kind: inspect.StructType) -> str:
        cls = kind.cls
        if cls not in self._names:
            name = cls.__name__
            if name in self.named:
                name = cls.__module__.rpartition(".")[2].title().replace("_", "") + name
            # before its fields, because a struct may contain itself
            self._names[cls], self.named[name] = name, {}
            self.named[name] = self._struct(kind)
        return self._names[cls]

    def _struct(self, kind: inspect.StructType) -> Schema:
        form, keys = shape_of(kind.cls), keys_of(kind.cls)
        properties: dict[str, Schema] = {}
        for field in (each for each in kind.fields if each.name in keys):
            found = self._of(field.type)
            if field.name in form.times:
                found = {"type": ["string", "null"], "format": "date-time"}
            elif field.name in form.durations:
                found = {"type": ["string", "integer"], "description": "a duration, such as 1m30s"}
            elif field.name in form.null_if_unset or isinstance(field.type, inspect.BytesType):
                found = _any_of([found, {"type": "null"}])
            properties[keys[field.name]] = found
        return {
            "type": "object",
            "description": (kind.cls.__doc__ or "").partition("\n")[0],
            "properties": properties,
        }


def _any_of(schemas: list[Schema]) -> Schema:
    """A list or a map may be null already; some tools cannot read a schema that says so twice."""
    first, *others = schemas
    return first if others == [{"type": "null"}] and "null" in first.get("type", ()) else {"anyOf": schemas}
