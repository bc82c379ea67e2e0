"""`connect` blocks: what is accepted, what is refused with its line, and what a change of one does."""

import json

import pytest

from daemon.jobspec.parse import parse_job
from daemon.jobspec.updates import is_destructive
from daemon.model.base import to_json
from daemon.model.defaults import canonicalize
from daemon.nomad_json.write import to_nomad

TASK = 'task "t" {\ndriver = "mock_driver"\n}'
UPSTREAM = 'upstreams {\ndestination_name = "db"\nlocal_bind_port = 5432\n}'
LISTENER = 'listener {\nport = 80\nservice { name = "db" }\n}'
PATH = 'path {\npath = "/metrics"\nlocal_path_port = 9000\nlistener_port = "metrics"\n}'


def text(connect, *, mode="bridge", task=TASK, service='name = "web"', job=""):
    return f"""job "j" {{
{job}
group "g" {{
shutdown_delay = "1s"
network {{
mode = "{mode}"
port "metrics" {{}}
}}
service {{
{service}
port = "9000"
connect {{
{connect}
}}
}}
{task}
}}
}}"""


def sidecar(proxy="", more=""):
    return f"sidecar_service {{\n{more}\nproxy {{\n{proxy}\n}}\n}}"


def gateway(kind, inner):
    return f"gateway {{\n{kind} {{\n{inner}\n}}\n}}"


def job_of(source):
    result = parse_job(source, filename="j.hcl")
    assert result.job is not None, result.diagnostics
    return result.job


GOOD = {
    "connect-proxy-web": text(sidecar(f"{UPSTREAM}\nexpose {{\n{PATH}\n}}", 'tags = ["a"]')),
    "connect-terminating-web": text(gateway("terminating", 'service { name = "db" }'), task="", mode="host"),
    "ingress": text(gateway("ingress", LISTENER), task=""),
    "own port": text(sidecar(more='port = "metrics"')),
}


@pytest.mark.parametrize("name", GOOD)
def test_a_block_gets_its_port_and_survives_both_kinds_of_json(name):
    job = job_of(GOOD[name])
    added = [name] if name.startswith("connect-") else []
    assert [port.label for port in job.task_groups[0].networks[0].dynamic_ports] == ["metrics", *added]
    assert canonicalize(job) == job
    for written in (to_json(job).decode(), json.dumps(to_nomad(job))):
        again = parse_job(written, filename="j.json")
        assert again.job is not None, again.diagnostics
        assert again.job.task_groups[0].services == job.task_groups[0].services


def test_the_envoy_task_in_the_json_of_nomad_is_dropped():
    plain = to_nomad(job_of(GOOD["connect-proxy-web"]))
    plain["TaskGroups"][0]["Tasks"].append({"Name": "envoy", "Driver": "docker", "Kind": "connect-proxy:web"})
    assert [
        task.name for task in parse_job(json.dumps(plain), filename="j.json").job.task_groups[0].tasks
    ] == ["t"]


@pytest.mark.parametrize(
    ("source", "line", "words"),
    [
        (text("native = true"), "native = true", "not supported"),
        (text(sidecar("transparent_proxy {}")), "transparent_proxy {}", "not supported"),
        (text("gateway {\nmesh {}\n}"), "mesh {}", "not supported"),
        (
            text(gateway("ingress", LISTENER.replace("80", '80\nprotocol = "http"'))),
            'protocol = "http"',
            "not supported",
        ),
        (text(gateway("terminating", 'service {\nname = "db"\nsni = "x"\n}')), 'sni = "x"', "not supported"),
        (
            text(gateway("terminating", 'service { name = "*" }')),
            'service { name = "*" }',
            "not a valid service name",
        ),
        (text(gateway("ingress", LISTENER), task="", job='type = "batch"'), "connect {", "needs a task"),
        (text(sidecar(), mode="host"), "connect {", "own network namespace"),
        (text(""), "connect {", "either sidecar_service or gateway"),
        (text(sidecar(), task=""), 'group "g" {', "at least one task"),
        (text(sidecar(), service='name = "${meta.x}"'), 'name = "${meta.x}"', "cannot be interpolated"),
        (text(sidecar(f"{UPSTREAM}\n{UPSTREAM}")), "local_bind_port = 5432", "already used by the upstream"),
        (text(sidecar(UPSTREAM.replace("5432", "9000"))), "local_bind_port = 9000", "the service itself"),
        (text(sidecar('upstreams { destination_name = "db" }')), "upstreams {", "between 1 and 65535"),
        (text(sidecar('local_service_address = "db"')), "local_service_address", "not an IP address"),
        (text(sidecar(more='port = "none"')), 'port = "none"', 'no port "none"'),
        (
            text(sidecar(f"expose {{\n{PATH}\n}}", 'port = "metrics"')),
            "listener_port",
            "already used by the sidecar",
        ),
    ],
)
def test_what_cannot_work_is_refused_with_its_line(source, line, words):
    result = parse_job(source, filename="j.hcl")
    assert result.job is None
    lines = [source.splitlines()[each.range.line - 1] for each in result.diagnostics if words in each.summary]
    assert lines and lines[0].startswith(line), result.diagnostics


def test_the_settings_of_envoy_only_warn():
    envoy = "sidecar_task {\nresources { cpu = 50 }\n}"
    result = parse_job(text(sidecar('config { protocol = "http" }') + "\n" + envoy), filename="j.hcl")
    assert result.job is not None and len(result.job.task_groups[0].tasks) == 1
    assert ["configures Envoy" in each.summary for each in result.diagnostics] == [True, True]


def test_other_upstreams_replace_the_allocation_and_other_tags_do_not():
    before = job_of(text(sidecar(UPSTREAM)))
    assert is_destructive(before, job_of(text(sidecar(UPSTREAM.replace("5432", "5433")))), "g")
    assert not is_destructive(before, job_of(text(sidecar(UPSTREAM, 'tags = ["a"]'))), "g")
