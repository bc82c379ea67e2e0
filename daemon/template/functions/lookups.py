"""Functions that look something up: the environment, services, variables, keys, secrets and files.

Theory: what is missing is noted, and the render goes on with an empty value, so that all missing names are known after
one render. Its text, or an error that may come from the gap, does not count then. An empty name gives an empty result
at once, so that `file (env "X")` works without the variable.
"""

import re
from collections.abc import Mapping, Sequence
from types import MethodType
from typing import Any

from daemon.template.budget import bounded
from daemon.template.calls import Functions
from daemon.template.functions.maps import Scratch
from daemon.template.functions.times import RFC_3339, written
from daemon.template.operations import index
from daemon.template.sources import Machine, Service, Sources
from daemon.template.values import (
    Int64,
    Items,
    Number,
    Object,
    SecretData,
    Strings,
    Texts,
    always,
    as_text,
    type_name,
)

_SERVICE = re.compile(r"(?:(?P<tag>[\w=:.-]+)\.)?(?P<name>[\w-]+)(?:@(?P<place>[\w.-]+))?")
_NEAR = re.compile(r"~[\w.-]+$")
_NODES = re.compile(r"(?:@(?P<place>[\w.-]+))?(?:~[\w.-]+)?")
_NODE = re.compile(r"(?P<name>[^@]+)?(?:@(?P<place>[\w.-]+))?")
_STATUSES = ("passing", "warning", "critical", "maintenance")
_KEY = re.compile(r"/?(?P<path>[^@]+)(?:@[\w.-]+)?")
_REFERENCE = re.compile(r"\$(\{[^{}]*\}|[-*#$@!?0-9]|\w+)", re.ASCII)


class Lookups:
    """The data functions of one render."""

    def __init__(self, sources: Sources) -> None:
        self._sources = sources
        #: names of what is not there yet.
        self.missing: dict[str, None] = {}
        self._notes = Scratch().thing

    @property
    def functions(self) -> Functions:
        """The functions by their names in templates."""
        return {name: MethodType(call, self) for name, call in LOOKUPS.items()}

    def _lack(self, name: str) -> None:
        self.missing[name] = None

    # the environment and files

    def _env(self, name: str) -> str:
        return self._sources.env.get(name, "")

    def _env_or_default(self, name: str, default: str) -> str:
        return self._sources.env.get(name, default)

    def _must_env(self, name: str) -> str:
        value = self._env(name)
        if not value:
            raise ValueError(f"{name} is not set, or empty")
        return value

    def _expand_env(self, text: str) -> str:
        pieces, length = _REFERENCE.split(text), len(text)
        for at in range(1, len(pieces), 2):
            pieces[at] = self._env(pieces[at].strip("{}"))
            bounded(length := length + len(pieces[at]))
        return "".join(pieces)

    def _file(self, path: str) -> str:
        return self._sources.file(path.strip()) if path else ""

    def _timestamp(self, *layout: str) -> str:
        if len(layout) > 1:
            raise ValueError("timestamp takes one layout at most")
        if layout == ("unix",):
            return str(int(self._sources.now.timestamp()))
        return written(layout[0] if layout else RFC_3339, self._sources.now)

    def _scratch(self) -> Object:
        return self._notes

    # services

    def _nomad_service(self, *words: Any) -> list[Any]:
        if words and as_text(words[-1]) == "":
            return []
        if len(words) not in (1, 3):
            raise ValueError("nomadService takes a name, or a number, a key and a name")
        count, key, name = map(as_text, words if len(words) == 3 else (0, "", words[0]))
        if type(count) is not int or not isinstance(key, str) or not isinstance(name, str):
            found = ", ".join(map(type_name, words))
            raise ValueError(f"nomadService takes texts, and before them an int, not: {found}")
        match = _match(_SERVICE, name, "a service: [tag.]name[@region]")
        region = match["place"] or self._sources.region
        if len(words) == 3:
            rows = self._sources.chosen(match["name"], region, count, key)
        else:
            rows = [row for row in self._sources.services(match["name"], region) if row.status != "critical"]
        return [_nomad(row) for row in rows if not match["tag"] or match["tag"] in row.tags]

    def _nomad_services(self) -> list[Any]:
        found = self._sources.service_tags()
        return [
            Object("Service", {"Name": name, "Tags": Strings(sorted(found[name]))}) for name in sorted(found)
        ]

    def _service(self, *words: str) -> list[Any]:
        if not words:
            return []
        if len(words) > 2:
            raise ValueError("service takes a name, and perhaps which statuses count")
        text, _, wanted = words[0].partition("|")
        wanted = wanted or (words[1] if len(words) == 2 else "passing")
        statuses = [word.strip() for word in wanted.split(",")]
        if "any" in statuses:
            statuses = [*_STATUSES]
        if set(statuses) - set(_STATUSES):
            raise ValueError(f"{wanted!r} is no status: any, {', '.join(_STATUSES)}")
        if not text:
            return []
        # no distances between nodes are known, so `~near` changes no order
        match = _match(_SERVICE, _NEAR.sub("", text), "a service: [tag.]name[@datacenter][~near]")
        rows = [
            *self._sources.services(match["name"], self._sources.region),
            *self._sources.built_in(match["name"]),
        ]
        found = [
            row
            for row in sorted(rows, key=lambda row: (row.node, row.id))
            if row.status in statuses
            and (not match["tag"] or match["tag"].lower() in map(str.lower, row.tags))
            and (not match["place"] or match["place"] == row.datacenter)
        ]
        return list(map(_consul, found))

    # nodes

    def _nodes(self, *words: str) -> list[Any]:
        place = _match(_NODES, "".join(words), "nodes: [@datacenter][~near]")["place"]
        return [_node(each) for each in self._sources.nodes() if place in (None, each.datacenter)]

    def _node(self, *words: str) -> Any:
        match = _match(_NODE, "".join(words), "a node: [name][@datacenter]")
        name = match["name"] or self._env("node.unique.name")
        for each in self._sources.nodes():
            if name in (each.name, each.id) and match["place"] in (None, each.datacenter):
                return Object("CatalogNode", {"Node": _node(each), "Services": self._services_on(each)})
        return None

    def _services_on(self, node: Machine) -> list[Any]:
        rows = (
            row
            for name in sorted(self._sources.service_tags())
            for row in self._sources.services(name, self._sources.region)
        )
        return [_node_service(row) for row in rows if row.node_id == node.id]

    def _datacenters(self, *_only_healthy: bool) -> Strings:
        return Strings(sorted({each.datacenter for each in self._sources.nodes()}))

    # variables

    def _place(self, text: str) -> tuple[str, str, str]:
        """Path, namespace and region of `path@namespace.region`."""
        path, _, place = text.strip().partition("@")
        namespace, _, region = place.partition(".")
        return path.strip().strip("/"), namespace or self._sources.namespace, region or self._sources.region

    def _variable(self, text: str) -> Any:
        path, namespace, region = self._place(text)
        if not path:
            return None
        found = self._sources.variable(path, namespace, region)
        if found is None:
            self._lack(f"nomad.var.block({path}@{namespace}.{region})")
        return Items(found or {}, path, self._sources.metadata(path, namespace, region))

    def awaited_item(self, variable: Any, *keys: Any) -> Any:
        """Like `index`, but an item that a variable lacks is missing, as the variable itself would be."""
        if isinstance(variable, Items) and keys and keys[0] not in variable and not self.missing:
            self._lack(f"kv.block({variable.path}/{keys[0]})")
        return index(variable, *keys)

    def _variable_exists(self, text: str) -> bool:
        path, namespace, region = self._place(text)
        return bool(path) and self._sources.variable(path, namespace, region) is not None

    def _variables(self, *prefix: str) -> list[Any]:
        if len(prefix) > 1:
            raise ValueError("nomadVarList takes one prefix at most")
        rows = self._sources.variables(*self._place(prefix[0] if prefix else ""))
        return [Object("NomadVarMeta", row, text=str(row["Path"])) for row in rows]

    def _variables_safe(self, *prefix: str) -> list[Any]:
        found = self._variables(*prefix)
        if not found:
            path, namespace, region = self._place(prefix[0] if prefix else "")
            self._lack(f"nomad.var.list({path}@{namespace}.{region})")
        return found

    # keys and secrets

    def _key(self, text: str) -> str:
        if not text:
            return ""
        path = _match(_KEY, text, "a key")["path"]
        found = self._sources.key(path)
        if found is None:
            self._lack(f"kv.block({path})")
        return found or ""

    def _key_or_default(self, text: str, default: str) -> str:
        return (text and self._sources.key(_match(_KEY, text, "a key")["path"])) or default

    def _key_exists(self, text: str) -> bool:
        return bool(text) and self._sources.key(_match(_KEY, text, "a key")["path"]) is not None

    def _pairs(self, text: str, *, direct: bool, waits: bool) -> list[Any]:
        if not text:
            return []
        prefix = text.strip("/")
        start = prefix + "/" if prefix else ""
        found = self._sources.keys(start)
        rows = {path.removeprefix(start): (path, found[path]) for path in sorted(found) if path != start}
        if not rows and waits:
            self._lack(f"kv.list({prefix})")
        return [
            Object("KeyPair", {"Path": path, "Key": key, "Value": value})
            for key, (path, value) in rows.items()
            if not direct or "/" not in key
        ]

    def _ls(self, path: str) -> list[Any]:
        return self._pairs(path, direct=True, waits=False)

    def _safe_ls(self, path: str) -> list[Any]:
        return self._pairs(path, direct=True, waits=True)

    def _tree(self, path: str) -> list[Any]:
        return self._pairs(path, direct=False, waits=False)

    def _safe_tree(self, path: str) -> list[Any]:
        return self._pairs(path, direct=False, waits=True)

    def _fetch(self, function: str, words: Sequence[str]) -> Mapping[str, Any] | None:
        path, *written = words or ("",)
        path, pairs = path.strip().strip("/"), [each.partition("=") for each in written if each.strip()]
        if not path:
            return None
        if not all(equals for _, equals, _ in pairs):
            raise ValueError(f"after the path, {function} takes arguments of the form KEY=VALUE")
        is_write = bool(written) or function == "pkiCert"
        arguments = {key.strip(): value.strip() for key, _, value in pairs}
        found = (
            self._sources.written_secret(function, path, arguments)
            if is_write
            else self._sources.secret(path)
        )
        if found is None:
            self._lack(f"vault.{'write' if is_write else 'read'}({path})")
        return found

    def _secret(self, *words: str) -> Any:
        found = self._fetch("secret", words)
        return found and Object("Secret", {name: _numbers(value) for name, value in found.items()})

    def _certificate(self, *words: str) -> Any:
        found = self._fetch("pkiCert", words)
        if found is None:
            return None
        data, names = found["Data"], {"Cert": "certificate", "Key": "private_key", "CA": "issuing_ca"}
        fields: dict[str, Any] = {
            name: f"{data[key]}\n" if data.get(key) else "" for name, key in names.items()
        }
        fields["CAChain"] = Strings(f"{each}\n" for each in data.get("ca_chain") or ())
        return Object("PemEncoded", fields, {"Data": always(Object("PemEncoded", fields))})

    def _secrets(self, path: str) -> Strings:
        path = path.strip("/")
        found = self._sources.secrets(path) if path else ()
        if found is None:
            self._lack(f"vault.list({path})")
        return Strings(sorted(found or ()))


LOOKUPS: Functions = {
    "env": Lookups._env, "envOrDefault": Lookups._env_or_default, "mustEnv": Lookups._must_env,
    "nomadService": Lookups._nomad_service, "nomadServices": Lookups._nomad_services, "service": Lookups._service,
    "services": Lookups._nomad_services, "nomadVar": Lookups._variable, "nomadVarExists": Lookups._variable_exists,
    "nomadVarList": Lookups._variables, "nomadVarListSafe": Lookups._variables_safe, "key": Lookups._key,
    "keyOrDefault": Lookups._key_or_default, "keyExists": Lookups._key_exists, "ls": Lookups._ls,
    "safeLs": Lookups._safe_ls, "tree": Lookups._tree, "safeTree": Lookups._safe_tree, "secret": Lookups._secret,
    "secrets": Lookups._secrets, "file": Lookups._file, "timestamp": Lookups._timestamp, "scratch": Lookups._scratch,
    "nodes": Lookups._nodes, "node": Lookups._node, "datacenters": Lookups._datacenters,
    "sprig_env": Lookups._env, "sprig_expandenv": Lookups._expand_env, "pkiCert": Lookups._certificate,
}  # fmt: skip


def _match(pattern: re.Pattern[str], text: str, what: str) -> re.Match[str]:
    found = pattern.fullmatch(text)
    if found is None:
        raise ValueError(f"{text!r} does not name {what}")
    return found


def _numbers(value: Any) -> Any:
    """Numbers within the data of a secret stay as they are written."""
    if isinstance(value, SecretData | Strings):
        return value
    if isinstance(value, Mapping):
        return {
            key: Number(each) if type(each) in (int, float) else _numbers(each) for key, each in value.items()
        }
    if isinstance(value, Sequence) and not isinstance(value, str):
        return [_numbers(each) for each in value]
    return value


def _nomad(row: Service) -> Object:
    fields = {
        "ID": row.id, "Name": row.name, "Node": row.node, "Address": row.address, "Port": row.port,
        "Datacenter": row.datacenter, "Tags": Strings(sorted(row.tags)), "JobID": row.job_id, "AllocID": row.alloc_id,
    }  # fmt: skip
    return Object("NomadService", fields)


def _node(row: Machine) -> Object:
    fields = {
        "ID": row.id, "Node": row.name, "Address": row.address, "Datacenter": row.datacenter,
        "TaggedAddresses": Texts(lan=row.address, wan=row.address), "Meta": Texts(),
    }  # fmt: skip
    return Object("Node", fields)


def _node_service(row: Service) -> Object:
    fields = {
        "ID": row.id, "Service": row.name, "Tags": Strings(sorted(row.tags)), "Meta": Texts(row.meta),
        "Port": row.port, "Address": row.address, "EnableTagOverride": False,
    }  # fmt: skip
    return Object("CatalogNodeService", fields)


def _consul(row: Service) -> Object:
    fields = {
        "ID": row.id, "Name": row.name, "Node": row.node, "NodeID": row.node_id,
        "NodeAddress": row.node_address, "Address": row.address or row.node_address,
        "NodeDatacenter": row.datacenter, "NodeMeta": Texts(), "ServiceMeta": Texts(row.meta),
        "Port": row.port, "Status": row.status, "Tags": Strings(sorted(row.tags)), "Checks": [],
        "Weights": Object("AgentWeights", {"Passing": 1, "Warning": 1}), "CreateIndex": Int64(0),
    }  # fmt: skip
    return Object("HealthService", fields)
