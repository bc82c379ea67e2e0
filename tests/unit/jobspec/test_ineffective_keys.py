"""A key that another key makes irrelevant causes a warning, and a default never does."""

import json

import pytest

from daemon.jobspec.diagnostics import render
from daemon.jobspec.parse import parse_job
from tests.unit.jobspec.test_small_blocks import read


def block(name, keys):
    return f"{name} {{\n" + keys.replace("; ", "\n") + "\n}"


def service(keys):
    return {"task": block("service", f'name = "s"; port = "80"; {keys}')}


def check(kind, keys):
    needed = {"http": 'path = "/"', "script": 'command = "x"'}.get(kind, "")
    return service(block("check", f'type = "{kind}"; interval = "5s"; timeout = "1s"; {needed}; {keys}'))


def template(keys):
    return {"task": block("template", f'data = "x"; destination = "local/x"; {keys}')}


def in_task(name, keys):
    return {"task": block(name, keys)}


HTTP = 'path = "/health"; method = "POST"; protocol = "https"; body = "x"; header { A = ["b"] }'
SIGNAL, SCRIPT = 'change_signal = "SIGHUP"', 'change_script { command = "x" }'
POSTSTOP = 'task "p" {\ndriver = "exec"\nconfig { command = "x" }\n%s\n}'
CASES = [
    *((check(kind, HTTP), "path method protocol body header") for kind in ("tcp", "grpc", "script")),
    (check("tcp", 'method = "get"; protocol = "http"; tls_skip_verify = false'), ""),
    (check("tcp", 'tls_skip_verify = true; tls_server_name = "a"'), "tls_skip_verify tls_server_name"),
    (check("tcp", 'task = "t"'), "task"),
    (check("http", 'grpc_service = "a"; grpc_use_tls = true'), "grpc_service grpc_use_tls"),
    (check("http", 'method = "POST"; tls_skip_verify = true'), ""),
    (check("grpc", "tls_skip_verify = true"), "tls_skip_verify"),
    (check("grpc", 'tls_skip_verify = true; grpc_use_tls = true; grpc_service = "a"'), ""),
    (check("script", 'port = "81"; address_mode = "driver"; task = "t"'), "port address_mode"),
    (check("tcp", 'check_restart { grace = "1m" }'), "grace"),
    (check("tcp", block("check_restart", 'grace = "1m"; limit = 2')), ""),
    (
        service('check_restart { limit = 2 }; on_update = "ignore"; task = "t"'),
        "check_restart on_update task",
    ),
    (service('canary_tags = ["a"]; canary_meta { a = "b" }'), "canary_tags canary_meta"),
    (service('canary_tags = ["a"]') | {"job": "update { canary = 1 }"}, ""),
    (template(f"{SIGNAL}; {SCRIPT}"), "change_signal change_script"),
    (template(f'{SIGNAL}; change_mode = "signal"; rolling = true'), "rolling"),
    (template(f'{SCRIPT}; change_mode = "script"; splay = "1m"'), ""),
    (template(block("change_script", 'command = "x"; run_on_first_render = true')), ""),
    (template('change_mode = "noop"; splay = "1m"'), "splay"),
    (template(f'once = true; change_mode = "signal"; {SIGNAL}'), "change_mode change_signal"),
    (template('once = true; change_mode = "noop"; splay = "5s"'), ""),
    ({"job": block("vault", SIGNAL)}, "change_signal"),
    (in_task("vault", f'{SIGNAL}; change_mode = "SIGNAL"'), ""),
    (in_task("identity", f'file = true; ttl = "1h"; {SIGNAL}'), "change_signal"),
    (in_task("identity", 'file = true; change_mode = "restart"'), "change_mode"),
    (in_task("logs", "disabled = true; max_files = 2; max_file_size = 10"), "max_files"),
    ({"group": POSTSTOP % block("lifecycle", 'hook = "poststop"; sidecar = true')}, "sidecar"),
    (in_task("dispatch_payload", 'file = "x"'), "dispatch_payload"),
    (in_task("affinity", 'attribute = "${meta.a}"; regexp = "a"; value = "b"'), "value"),
    ({"group": block("constraint", 'attribute = "${meta.a}"; distinct_hosts = true')}, "attribute"),
    ({"group": block("constraint", 'distinct_property = "${meta.a}"; value = "2"')}, ""),
    ({"job": block("reschedule", 'interval = "1h"')}, "interval"),
    ({"group": block("reschedule", 'delay_function = "constant"; max_delay = "2h"')}, "max_delay"),
    ({"group": block("reschedule", 'delay_function = "constant"')}, ""),
]


def ineffective(result):
    assert result.job is not None, render(result.diagnostics)
    found = [each.summary for each in result.diagnostics if " has no effect" in each.summary]
    return sorted(each.split()[0].strip('"') for each in found)


@pytest.mark.parametrize(("parts", "keys"), CASES)
def test_exactly_the_keys_without_effect_cause_a_warning(parts, keys):
    assert ineffective(read(**parts)) == sorted(keys.split())


def test_the_defaults_that_json_clients_fill_in_cause_no_warning():
    tcp = {"Type": "tcp", "Interval": 10**10, "Timeout": 10**9, "TaskName": "t", "Method": "", "Header": None}
    task = {
        "Name": "t",
        "Driver": "exec",
        "Config": {"command": "x"},
        "Vault": {"ChangeMode": "restart", "ChangeSignal": "SIGHUP"},
        "LogConfig": {"Disabled": True, "MaxFiles": 10, "MaxFileSizeMB": 10},
        "Templates": [{"EmbeddedTmpl": "x", "DestPath": "local/x", "ChangeMode": "noop", "Splay": 5 * 10**9}],
        "Services": [
            {"Name": "a", "PortLabel": "80", "TaskName": "t", "Checks": [tcp]},
            {"Name": "b", "OnUpdate": "require_healthy"},
        ],
    }
    job = {"Job": {"ID": "j", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}}
    assert ineffective(parse_job(json.dumps(job), json=True)) == []
    tcp["Path"] = "/health"
    assert ineffective(parse_job(json.dumps(job), json=True)) == ["path"]


@pytest.mark.parametrize(
    ("name", "keys"),
    [
        ("constraint", 'attribute = "%s"; value = "a"'),
        ("constraint", 'attribute = "${meta.a}"; value = "%s"'),
        ("constraint", 'distinct_property = "%s"'),
        ("affinity", 'attribute = "%s"; value = "a"'),
        ("spread", 'attribute = "%s"'),
    ],
)
def test_a_target_that_the_scheduler_cannot_resolve_causes_a_warning(name, keys):
    def warns(target):
        return "cannot resolve" in render(read(group=block(name, keys % target)).diagnostics)

    assert all(map(warns, ("${NOMAD_META_a}", "${node.name}", "${meta.a}-${meta.b}")))
    assert not any(map(warns, ("${node.unique.name}", "${attr.cpu.arch}", "${meta.a}")))
