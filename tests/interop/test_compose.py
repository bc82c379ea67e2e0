"""Our reading of Compose files, beside that of `docker compose config`."""

import json
import os
import subprocess
from pathlib import Path

import pytest

from daemon.compose.project import Options, load
from daemon.compose.read import read_compose
from daemon.jobspec.diagnostics import DiagnosticError, render
from daemon.jobspec.read import decode_text
from daemon.model.releases.substitution import split_words
from plugins.durations import parse_duration
from tests.interop.conftest import installed
from tests.interop.generated_projects import generate
from tests.support.banks import bank
from tests.support.compose_projects import DIFFERENCES, PROJECTS, write
from tests.support.containers import container_of

SEEDS_PER_TEST = 50
#: the warnings with which encamp says that it differs.
_REFUSED, _IGNORED = "Compose refuses", "Compose ignores"
_DURATIONS = ("interval", "timeout", "start_period", "stop_grace_period", "delay")
#: what Compose fills in where the file says nothing.
_DEFAULTS = [
    ("mode", "ingress"),
    ("protocol", "tcp"),
    ("required", "true"),
    ("create_host_path", "true"),
    ("dockerfile", "Dockerfile"),
]


def theirs(main, options):
    """The project as Compose prints it, or its error."""
    named = {"-f": (main, *options.overrides), "--env-file": options.env_files, "--profile": options.profiles}
    words = [word for option, values in named.items() for value in values for word in (option, value)]
    done = subprocess.run(
        [installed("docker-compose"), *words, "config", "--format", "json"],
        env={**options.environment, "DOCKER_HOST": f"unix://{Path.cwd()}/none.sock"},
        capture_output=True,
        text=True,
        timeout=60,
    )
    # it prints each dollar sign twice
    return done.stderr if done.returncode else json.loads(done.stdout.replace("$$", "$"))


def ours(project):
    """The project, with what encamp's converter adds to it, and Compose's loader."""
    whole, variables = project.whole.plain(), project.environment
    for service in whole["services"].values():
        for key in ("command", "entrypoint"):
            if isinstance(service.get(key), str):
                service[key] = split_words(service[key])
        for link in service.get("links", ()):
            service["depends_on"] = {
                link.partition(":")[0]: {"condition": "service_started", "restart": True}
            }
        if "network_mode" not in service:
            service["networks"] = service.get("networks") or {"default": None}
        for mount in service.get("volumes", ()):
            if "local" in mount:
                mount["source"] = os.path.abspath(mount.pop("local"))
            elif mount.get("source", "").startswith("~"):
                mount["source"] = variables["HOME"] + mount["source"][1:]
        if (build := service.get("build")) is not None:
            build["context"] = os.path.abspath(build["context"])
            arguments = build.get("args", {}).items()
            build["args"] = {name: variables.get(name) if text is None else text for name, text in arguments}
    return whole | {"name": project.name}


def comparable(data, key=""):
    """One spelling for what has one meaning: scalars as strings, and no key that is off or has its default."""
    if isinstance(data, list):
        return [comparable(each, key) for each in data]
    if not isinstance(data, dict):
        if isinstance(data, str):
            return str(parse_duration(data)) if key in _DURATIONS else data
        return json.dumps(int(data) if isinstance(data, float) and data.is_integer() else data)
    match key:
        case "environment" | "args":
            return {name: text for name, text in data.items() if text is not None}
        case "labels":
            return {name: text or "" for name, text in data.items()}
        case "services" | "networks":
            return {name: comparable(each or {}) for name, each in data.items()}
        case "additional_contexts":
            return {name: text if "://" in text else os.path.abspath(text) for name, text in data.items()}
        case "ulimits":
            data = {
                name: each if isinstance(each, dict) else {"soft": each, "hard": each}
                for name, each in data.items()
            }
        case "secrets" | "configs":
            folder, mode = "/run/secrets" if key == "secrets" else "/", data.get("mode")
            target = os.path.join(folder, data.get("target", data["source"]))
            data = {**data, "target": target, "mode": int(mode, 8) if isinstance(mode, str) else mode}
    found = {name: comparable(each, name) for name, each in data.items() if each or each is False}
    if "extra_hosts" in found:
        found["extra_hosts"].sort()
    found = {name: each for name, each in found.items() if each != "false" or name == "required"}
    emptied = {name: [] for name in ("command", "entrypoint") if data.get(name) == []}
    return {name: each for name, each in found.items() if each and (name, each) not in _DEFAULTS} | emptied


def summary(whole, used):
    """The name, the services, and the declarations that Compose prints, which are those in use."""
    found = {"name": whole["name"], "services": comparable(whole["services"], "services")}
    for section in ("volumes", "networks", "secrets", "configs"):
        for label in used.get(section, ()):
            declared = whole.get(section, {}).get(label) or {}
            usual_name = label if declared.get("external") else f"{whole['name']}_{label}"
            found[section, label] = {
                "name": declared.get("name", usual_name),
                "external": bool(declared.get("external")),
                "file": declared.get("file") and os.path.abspath(declared["file"]),
                "content": declared.get("content") or None,
                "environment": declared.get("environment"),
            }
    return found


def compare(options, main="compose.yaml"):
    """Asserts that both read a project alike, unless encamp says that it differs. Returns which case it was."""
    expected, data, found = theirs(main, options), Path(main).read_bytes(), []
    if isinstance(expected, str) or not expected.get("services"):
        result = read_compose(data, main, options)
        if result.errors:
            return "refused"
        assert _REFUSED in render(result.warnings) or _IGNORED in render(result.warnings), expected
        return "differs"
    try:
        project = load(decode_text(data, main)[0], options, found)
    except DiagnosticError as failure:
        found += failure.diagnostics
    if _IGNORED in render(found):
        return "differs"
    assert not [each for each in found if each.is_error or _REFUSED in each.summary]
    assert summary(ours(project), expected) == summary(expected, expected)
    if (job := read_compose(data, main, options).job) is not None:
        for name, service in expected["services"].items():
            container = container_of(job, name)
            assert container["environment"] == comparable(service.get("environment", {}), "environment")
            assert container["config"].get("args", []) == (service.get("command") or [])
    return "equal"


def compare_generated(seed, folder, monkeypatch):
    project, main = generate(seed), folder / "shop"
    for path, text in project.files.items():
        (main / path).parent.resolve().mkdir(parents=True, exist_ok=True)
        (main / path).write_text(text)
    monkeypatch.chdir(main)
    environment = project.environment | {"HOME": str(folder / "home")}
    return compare(
        Options(
            project.overrides, profiles=project.profiles, env_files=project.env_files, environment=environment
        )
    )


@pytest.mark.parametrize("first", bank(range(0, 250, SEEDS_PER_TEST), range(250, 2500, SEEDS_PER_TEST)))
def test_generated_projects_mean_what_they_mean_to_compose(first, tmp_path, monkeypatch):
    """A failure prints its seed, and leaves the project in the folder of that name."""
    outcomes = []
    for seed in range(first, first + SEEDS_PER_TEST):
        print("seed", seed)
        outcomes.append(compare_generated(seed, tmp_path / str(seed), monkeypatch))
    # the other outcomes compare no values
    assert outcomes.count("equal") >= SEEDS_PER_TEST * 0.4


def _options(project, folder, monkeypatch):
    options = write(folder, project)
    monkeypatch.chdir(folder)
    return Options(options.overrides, environment={**options.environment, "HOME": str(folder)})


@pytest.mark.parametrize("name", PROJECTS)
def test_each_key_means_what_it_means_to_compose(name, tmp_path, monkeypatch):
    assert compare(_options(PROJECTS[name], tmp_path, monkeypatch)) == "equal"


@pytest.mark.parametrize("name", DIFFERENCES)
def test_compose_does_what_our_warnings_say_of_it(name, tmp_path, monkeypatch):
    project, words = DIFFERENCES[name]
    expected = theirs("compose.yaml", _options(project, tmp_path, monkeypatch))
    assert isinstance(expected, str) if _REFUSED in words else "unwanted" in json.dumps(expected["services"])
