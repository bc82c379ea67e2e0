"""Requests and answers in the form of Nomad's HTTP API. Pure."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from daemon.api.base import Answer
from daemon.api.services import ServiceStub
from daemon.jobspec.duration import parse_duration
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.service import ServiceInstance

_STATUS = {"not_found": 404, "denied": 403, "invalid": 400, "conflict": 409}
#: more may not fit into the 64 bits of a message.
_DIGITS_MAX = 18
_CONTAINS = re.compile(r'\s*Tags\s+(not\s+)?contains\s+"((?:[^"\\]|\\.)*)"\s*\Z')
_IN = re.compile(r'\s*"((?:[^"\\]|\\.)*)"\s+(not\s+)?in\s+Tags\s*\Z')


def query_fields(given: Mapping[str, str]) -> dict[str, Any]:
    """The fields of a Query, from the parameters of a URL. Raises: InvalidInput."""
    return {
        "region": given.get("region", ""),
        "namespace": given.get("namespace", ""),
        "min_query_index": _number(given, "index"),
        "max_query_time_ns": _wait_ns(given.get("wait", "")),
        "allow_stale": "stale" in given,
        "prefix": given.get("prefix", ""),
        "per_page": _number(given, "per_page"),
        "next_token": given.get("next_token", ""),
    }


def token_of(headers: Mapping[str, str]) -> str:
    """The ACL token in the headers of a request; "" if there is none."""
    scheme, _, value = headers.get("authorization", "").partition(" ")
    return (headers.get("x-nomad-token") or (value if scheme.lower() == "bearer" else "")).strip()


def one_line(text: str) -> str:
    """A message as the value of a header."""
    return " ".join(text.encode("unicode_escape").decode()[:2000].split())


def _number(given: Mapping[str, str], name: str) -> int:
    text = given.get(name, "0")
    if not (text.isascii() and text.isdigit() and len(text) <= _DIGITS_MAX):
        raise InvalidInput(f"{name} is a number of at most {_DIGITS_MAX} digits, and not {text!r}")
    return int(text)


def _wait_ns(text: str) -> int:
    try:
        return parse_duration(text) if text else 0
    except ValueError as error:
        raise InvalidInput(f"wait is a duration such as 30s: {error}") from error


def headers(answer: Answer) -> dict[str, str]:
    """The headers of every answer."""
    found = {
        "X-Nomad-Index": str(answer.index),
        "X-Nomad-KnownLeader": str(answer.known_leader).lower(),
        "X-Nomad-LastContact": str(answer.last_contact_ns // 1_000_000),
    }
    return {**found, "X-Nomad-NextToken": answer.next_token} if answer.next_token else found


def status_of(error: EncampError) -> int:
    """The HTTP status for an error."""
    return _STATUS.get(error.code, 500)


def services(stubs: Iterable[ServiceStub]) -> list[dict[str, Any]]:
    """The answer of GET /v1/services: one entry for each namespace."""
    found: dict[str, list[dict[str, Any]]] = {}
    for stub in stubs:
        found.setdefault(stub.namespace, []).append(
            {"ServiceName": stub.service_name, "Tags": list(stub.tags)}
        )
    return [{"Namespace": namespace, "Services": each} for namespace, each in found.items()]


def instances(rows: Sequence[ServiceInstance]) -> list[dict[str, Any]]:
    """The answer of GET /v1/service/NAME."""
    return [
        {
            "ID": row.id,
            "ServiceName": row.service_name,
            "Namespace": row.namespace,
            "NodeID": row.node_id,
            "Datacenter": row.datacenter,
            "JobID": row.job_id,
            "AllocID": row.alloc_id,
            "Tags": list(row.tags),
            "Address": row.address,
            "Port": row.port,
            "CreateIndex": row.create_index,
            "ModifyIndex": row.modify_index,
        }
        for row in rows
    ]


def service_event(index: int, namespace: str) -> bytes:
    """A line of GET /v1/event/stream, which says only that services have changed."""
    event = {
        "Topic": "Service",
        "Type": "ServicesChanged",
        "Namespace": namespace,
        "Index": index,
        "Payload": {},
    }
    return json.dumps({"Index": index, "Events": [event]}).encode() + b"\n"


def matching(rows: Sequence[ServiceInstance], text: str) -> Sequence[ServiceInstance]:
    """The instances that fit a filter expression. Raises: InvalidInput, unless it is about tags."""
    if not text:
        return rows
    found = _CONTAINS.match(text)
    if found is not None:
        negated, tag = found[1], found[2]
    elif (found := _IN.match(text)) is not None:
        tag, negated = found[1], found[2]
    else:
        raise InvalidInput(
            f"the filter {text!r} is not supported; use a filter such as 'Tags contains \"a\"'"
        )
    tag = re.sub(r"\\(.)", r"\1", tag)
    return [row for row in rows if (tag in row.tags) != bool(negated)]
