"""Our reading of Compose files, beside that of `docker compose config`."""

import json
import subprocess

import pytest

from daemon.compose.forms import duration
from daemon.compose.project import load
from daemon.jobspec.body import Value
from daemon.jobspec.source import Source
from tests.interop.conftest import installed
from tests.support.compose_projects import ENVIRONMENT, PROJECTS, write

pytestmark = pytest.mark.long

_DURATIONS = ("interval", "timeout", "start_period", "stop_grace_period", "delay")
#: what Compose fills in where the file says nothing.
_DEFAULTS = {("mode", "ingress"), ("protocol", "tcp"), ("required", "true"), ("create_host_path", "true")}


def comparable(data, key=""):
    """Scalars as strings, without empty values and defaults. Compose prints a dollar sign twice."""
    if isinstance(data, list):
        return [comparable(each, key) for each in data]
    if not isinstance(data, dict):
        if key in _DURATIONS and isinstance(data, str):
            return str(duration(Value(data, Source("", "").whole())))
        return (
            json.dumps(int(data) if data == 0 or isinstance(data, float) and data.is_integer() else data)
            if not isinstance(data, str)
            else data
        )
    if key in ("environment", "labels"):
        return {name: each or "" for name, each in data.items() if each is not None or key == "labels"}
    if key == "networks":
        return {name: comparable(each or {}) for name, each in data.items() if name != "default"}
    if key == "ulimits":
        data = {
            name: each if isinstance(each, dict) else {"soft": each, "hard": each}
            for name, each in data.items()
        }
    if "local" in data:
        data = {**data, "source": data["local"], "local": None}
    if key == "secrets":
        data = {
            **data,
            "target": f"/run/secrets/{data.get('target', data['source']).removeprefix('/run/secrets/')}",
        }
    if key in ("secrets", "configs") and isinstance(data.get("mode"), str):
        data = {**data, "mode": int(data["mode"], 8)}
    found = {name: comparable(each, name) for name, each in data.items() if each and name != "build"}
    return {name: each for name, each in found.items() if each and (name, str(each)) not in _DEFAULTS}


@pytest.mark.parametrize("name", PROJECTS)
def test_our_reading_agrees_with_that_of_compose(name, tmp_path):
    options, main = write(tmp_path, PROJECTS[name]), tmp_path / "compose.yaml"
    files = [word for each in (main, *options.overrides) for word in ("-f", each)]
    done = subprocess.run(
        [installed("docker-compose"), *files, "config", "--format", "json"],
        env={**ENVIRONMENT, "HOME": str(tmp_path), "DOCKER_HOST": f"unix://{tmp_path}/none.sock"},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert done.returncode == 0, done.stderr
    theirs = json.loads(done.stdout.replace("$$", "$"))
    ours = load(Source(str(main), main.read_text()), options, [])
    services = {label: each.plain() for label, each in ours.section("services").items()}
    for service in services.values():
        for link in service.get("links", ()):
            service["depends_on"] = {
                link.partition(":")[0]: {"condition": "service_started", "restart": True}
            }
    assert ours.name == theirs["name"]
    assert comparable(services) == comparable(theirs["services"])
    assert ours.section("volumes").keys() == theirs.get("volumes", {}).keys()
