"""Data for templates in tests."""

import hashlib
from collections import defaultdict
from datetime import UTC, datetime
from functools import cache
from pathlib import Path

import pytest

from daemon.node.templates.keys import generate
from daemon.template.faults import TemplateFault
from daemon.template.render import Options, read, render
from daemon.template.sources import Interface, Machine, Service

NOW = datetime(2026, 3, 4, 17, 6, 7, tzinfo=UTC)


class Data:
    """All that a case gives."""

    def __init__(self, inputs=None, directory=Path("/nowhere")):
        inputs = inputs or {}
        self._root = directory / "task"
        self.env = {
            name: value.replace("@TASKDIR@", str(self._root)) for name, value in inputs.get("env", {}).items()
        }
        self.now, self.namespace, self.region = NOW, "default", "global"
        self.seed = inputs.get("seed", b"seed")
        self._vars = inputs.get("vars", {})
        self._keys = inputs.get("keys", {})
        self._secrets = inputs.get("secrets", {})
        self._services = [_service(row) for row in inputs.get("services", ())]
        for name, text in inputs.get("files", {}).items():
            path = self._root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)

    def services(self, name, region):
        return [row for row in self._services if row.name == name]

    def built_in(self, name):
        return []

    def chosen(self, name, region, count, key):
        def digest(row):
            words = [row.alloc_id, row.id, "default", row.address, row.name, *row.tags, key]
            return hashlib.sha256(row.port.to_bytes(8, "big") + "".join(words).encode()).hexdigest()

        return sorted(self.services(name, region), key=digest)[:count]

    def service_tags(self):
        found = defaultdict(set)
        for row in self._services:
            found[row.name].update(row.tags)
        return found

    def nodes(self):
        return [
            Machine(id="n1", name="alpha", address="10.0.0.1", datacenter="dc1"),
            Machine(id="n2", name="beta", address="10.0.0.2", datacenter="dc2"),
        ]

    def variable(self, path, namespace, region):
        return self._vars.get(path)

    def metadata(self, path, namespace, region):
        return {"Path": path, "Namespace": namespace}

    def private_key(self, kind, name):
        return _private_key(kind, name)

    def variables(self, prefix, namespace, region):
        return [
            {"Path": path, "Namespace": namespace} for path in sorted(self._vars) if path.startswith(prefix)
        ]

    def key(self, path):
        return self._keys.get(path)

    def keys(self, prefix):
        return {path: value for path, value in self._keys.items() if path.startswith(prefix)}

    def secret(self, path):
        mount, _, rest = path.partition("/")
        found = self._secrets.get(path) or self._secrets.get(f"{mount}/data/{rest}")
        return found and {"Data": found, "LeaseDuration": 3600, "LeaseID": "", "Renewable": False}

    def written_secret(self, function, path, arguments):
        raise ValueError("secrets are only read")

    def secrets(self, path):
        return [name.removeprefix(path + "/") for name in self._secrets if name.startswith(path + "/")]

    def file(self, path):
        if not Path(path).is_absolute():
            raise ValueError("the path must be absolute")
        if not Path(path).resolve().is_relative_to(self._root):
            raise TemplateFault("sandbox", f"{path} lies outside of the task")
        return Path(path).read_text()

    def interfaces(self):
        return [
            Interface(name="lo", address="127.0.0.1"),
            Interface(name="eth0", address="10.0.0.5", is_default=True),
            Interface(name="eth0", address="fd00::5", is_default=True),
        ]


@cache
def _private_key(kind, name):
    return generate("rsa2048" if kind == "rsa" else kind)


def _service(row):
    names = {"ID": "id", "AllocID": "alloc_id", "JobID": "job_id", "NodeAddress": "node_address"}
    facts = {names.get(name, name.lower()): value for name, value in row.items() if name != "provider"}
    facts["tags"] = tuple(facts["tags"])
    return Service(**{"node_address": "192.0.2.2", **facts})


def made(text, **inputs):
    return render(read(text, Options()), Data(inputs), Options())


def fault(text):
    with pytest.raises(TemplateFault) as caught:
        made(text)
    return caught.value
