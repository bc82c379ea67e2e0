"""The OpenAPI description of the routes. Pure."""

import re
from collections.abc import Iterable
from typing import Any, get_type_hints

import msgspec
from starlette.responses import Response

from daemon.api.base import Query
from daemon.http.exchange import own_fields
from daemon.http.route import PARAMETER, Route
from daemon.nomad_json.schemas import Schema, Schemas

_TEXT, _NUMBER, _FLAG = {"type": "string"}, {"type": "integer", "minimum": 0}, {"type": "boolean"}
_ANYWHERE = {"region": _TEXT, "namespace": _TEXT, "pretty": _TEXT}
_OF_READS = {"index": _NUMBER, "wait": _TEXT, "stale": _FLAG}
_OF_LISTS = {"prefix": _TEXT, "filter": _TEXT, "per_page": _NUMBER, "next_token": _TEXT, "reverse": _FLAG}
_ERRORS = {
    "400": "The request is invalid.",
    "401": "The Task API needs a token.",
    "403": "Permission denied; the header X-Encamp-Reason says why.",
    "404": "The object does not exist.",
    "405": "The path is that of a route with another method.",
    "408": "The body did not arrive in time.",
    "409": "The object has changed in the meantime.",
    "413": "The body is too large.",
    "415": "The format is not enabled.",
    "429": "There are too many requests, or the cluster is unhealthy.",
    "500": "The cluster is unavailable. As in Nomad, also a refused job or an unknown region.",
    "501": "encamp does not have this feature, or a server is too old for it.",
    "503": "The agent is stopping, or has lost its connection.",
}


def describe(routes: Iterable[Route], version: str) -> dict[str, Any]:
    """The description. WebSockets have no place in it, and routes that differ in a flag are one operation."""
    schemas, paths, spelled = Schemas(), dict[str, dict[str, Any]](), dict[str, str]()
    for route in sorted(routes, key=lambda each: (each.path, each.flag)):
        if route.method == "WEBSOCKET":
            continue
        # OpenAPI allows one spelling of a path, and no dot in the name of a parameter
        path = spelled.setdefault(PARAMETER.sub("{}", route.path), re.sub(r"\{\w+\.", "{", route.path))
        operations = paths.setdefault(path, {})
        if route.flag and route.method.lower() in operations:
            flag = {"name": route.flag, "in": "query", "schema": _TEXT, "description": route.summary}
            operations[route.method.lower()]["parameters"].append(flag)
        else:
            operations[route.method.lower()] = _operation(route, PARAMETER.findall(path), schemas)
    errors = {code: {"description": text, "content": {"text/plain": {}}} for code, text in _ERRORS.items()}
    token = {"type": "apiKey", "in": "header", "name": "X-Nomad-Token"}
    return {
        "openapi": "3.1.0",
        "info": {"title": "encamp", "version": version},
        "paths": paths,
        "security": [{}, {"token": []}],
        "components": {"schemas": schemas.named, "responses": errors, "securitySchemes": {"token": token}},
    }


def _operation(route: Route, in_path: list[str], schemas: Schemas) -> dict[str, Any]:
    request: Any = route.operation.request if route.operation is not None else msgspec.Struct
    fields = {
        name: each for name, each in own_fields(request).items() if name not in PARAMETER.findall(route.path)
    }
    sent = _answer_type(route)
    query = _ANYWHERE | (_OF_READS if issubclass(request, Query) else {})
    if route.method == "GET" and schemas.of(sent).get("items") is not None:
        query |= _OF_LISTS
    if route.method != "PUT":
        query |= {name: schemas.of(kind) for name, (_, kind) in fields.items() if kind in (str, int, bool)}
    parameters = [
        {"name": name, "in": "path", "required": True, "schema": _TEXT | {"minLength": 1}} for name in in_path
    ]
    parameters += [{"name": name, "in": "query", "schema": schema} for name, schema in query.items()]
    content = {"application/json": {"schema": schemas.of(sent)}} if sent is not None else {}
    responses: dict[str, Any] = {
        "200": {"description": "Success.", **({"content": content} if content else {})}
    }
    responses["204"] = {"description": "Success, without a body."}
    responses |= {code: {"$ref": f"#/components/responses/{code}"} for code in _ERRORS}
    found = {"summary": route.summary, "parameters": parameters, "responses": responses}
    if route.method != "PUT":
        return found
    body: Schema = {"type": "object", "properties": {key: schemas.of(kind) for key, kind in fields.values()}}
    media = "application/octet-stream" if route.is_raw else "application/json"
    schema = _TEXT if route.is_raw else schemas.of(fields[route.body][1]) if route.body else body
    return found | {"requestBody": {"content": {media: {"schema": schema}}}}


def _answer_type(route: Route) -> Any:
    """The type of what a route sends; None if that is not JSON, or not known to be."""
    if route.handler is not None:
        kind = get_type_hints(route.handler)["return"]
        return None if kind is type(None) or _is_http(kind) else Any if kind is object else kind
    assert route.operation is not None
    if route.answer is None:
        return None
    return (
        get_type_hints(route.operation.response)[route.answer] if route.answer else route.operation.response
    )


def _is_http(kind: Any) -> bool:
    options = getattr(kind, "__args__", (kind,))
    return any(isinstance(each, type) and issubclass(each, Response) for each in options)
