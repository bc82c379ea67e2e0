"""What Compose files become, and how mistakes in them are reported."""

import os
import random
import time

import pytest
from hypothesis import given
from hypothesis import strategies as st

from daemon.compose.project import Options
from daemon.compose.read import read_compose
from daemon.jobspec.diagnostics import render
from daemon.jobspec.read import read_plain
from daemon.jobspec.source import Source
from daemon.jobspec.writer import literal
from tests.support.compose_projects import PROJECTS, one, read, write

SECOND = 10**9


@pytest.fixture
def job(tmp_path):
    def convert(name):
        result = read(tmp_path / "shop", PROJECTS.get(name, name))
        assert result.job is not None, render(result.diagnostics)
        convert.result = result
        return result.job

    return convert


@pytest.mark.parametrize("name", PROJECTS)
def test_each_service_becomes_a_group_with_one_container(job, name):
    assert all([task.driver for task in group.tasks] == ["docker"] for group in job(name).task_groups)


def test_dependencies_keep_their_conditions_and_an_awaited_service_runs_once(job):
    made = job("depends_long")
    assert made.colocate and [(each.group, each.condition) for each in made.group("app").depends_on] == [
        ("db", "healthy"),
        ("init", "complete"),
        ("c", "started"),
    ]
    assert [group.name for group in made.task_groups if group.once] == ["init"]
    assert made.group("init").restart_policy.attempts == 0


def test_ports_keep_their_numbers_and_their_addresses(job):
    [network] = job("ports").group("app").networks
    assert [
        (each.value, each.to, each.loopback) for each in (*network.reserved_ports, *network.dynamic_ports)
    ] == [
        *((22, 22, False), (8080, 81, False), (5432, 5432, True), (90, 91, False), (92, 92, True)),
        *((0, 80, False), (0, 93, True)),
    ]


@pytest.mark.parametrize(
    ("name", "group", "aliases"),
    [
        ("names", "app", ("app", "shop_app", "front")),
        ("links", "db", ("db", "database", "shop-db-1")),
        ("networks", "app", ("app", "shop-app-1")),
    ],
)
def test_all_names_of_a_service_are_aliases(job, name, group, aliases):
    assert job(name).group(group).networks[0].aliases == aliases


@pytest.mark.parametrize(
    ("more", "mode", "port"),
    [("", "driver", "3000"), ("    ports: ['3000']", "auto", "${NOMAD_HOST_PORT_p3000}")],
)
def test_traefik_gets_a_published_port_only_if_the_file_has_one(job, more, mode, port):
    group, server = (
        job(PROJECTS["traefik"] + more).group("app"),
        "traefik.http.services.a.loadbalancer.server",
    )
    [service], labels = group.all_services, group.tasks[0].config["labels"]
    assert (service.name, service.alias, service.address_mode) == ("shop-app", "app", mode)
    assert f"{server}.port={port}" in service.tags and bool(group.networks[0].dynamic_ports) == bool(more)
    assert labels[f"{server}.url"] == "http://${alloc.ip}:3000" and labels["team"] == "shop"


@pytest.mark.parametrize(
    ("name", "wanted"),
    [("plain", (1, 100, 64, -1)), ("deploy", (7, 100, 100, 1536)), ("limits", (2, 100, 32, 256))],
)
def test_counts_and_resources(job, name, wanted):
    group = job(name).group("app")
    resources = group.tasks[0].resources
    assert (group.count, resources.cpu, resources.memory_mb, resources.memory_max_mb) == wanted


def test_a_healthcheck_is_a_script_and_else_that_of_the_image_counts(job):
    [check] = job("healthcheck").group("app").all_services[0].checks
    assert (check.command, *check.args) == ("/bin/sh", "-c", "curl -f localhost")
    assert (check.interval_ns, check.timeout_ns, check.failures_before_critical) == (90 * SECOND, SECOND, 5)
    assert job("plain").group("app").all_services[0].checks[0].from_image
    assert not job("healthcheck_off").group("app").has_checks


def test_volumes_are_named_after_the_project_and_only_its_own_are_created(job):
    mounts = job("volumes").group("app").tasks[0].volume_mounts
    assert job.result.plan.volumes == {"shop-data": True, "kept": False}
    assert [(each.destination, each.read_only, each.populate) for each in mounts] == [
        *(("/data", False, True), ("/again", True, True), ("/old", False, False))
    ]


def test_the_values_of_secrets_are_not_in_the_job(job):
    job("secrets")
    assert job.result.plan.variables == {"nomad/jobs/shop/app": ["password", "token"]}
    assert (
        "hunter2" not in job.result.source.source + repr(job.result)
        and "s3cret" not in job.result.source.source
    )


@pytest.mark.parametrize(
    ("user", "grant", "owner"),
    [("1000:1000", "mode: 0400", 1000), ("1000", "mode: 0440, gid: 5", -1), ("1000", "mode: 0444", -1)],
)
def test_a_private_secret_without_an_owner_is_for_the_services_user(job, user, grant, owner):
    service = one(f"user: '{user}'\nsecrets: [{{source: key, {grant}}}]")
    [task] = job(service + "\nsecrets: {key: {content: x}}").group("app").tasks
    assert [template.uid for template in task.templates] == [owner]


@given(st.text(st.sampled_from('$%{}\\"\n\rau é\U0001f600'), max_size=12))
def test_any_text_stays_the_same_text_in_the_job_file(text):
    document = read_plain(Source("", f"a = {literal(text)}\n"))
    assert document.body.attributes[0].value.data == text, document.found


BOMB = "a: &a [x, x, x, x, x, x, x, x]\n" + "".join(
    f"{new}: &{new} [{f'*{old}, ' * 9}]\n" for old, new in zip("abcdefgh", "bcdefghi", strict=True)
)
MISTAKES = [
    ("services: {app: {init: true}}", 1, "add `image:` or `build:`"),
    (one("enviroment: {}"), 4, 'did you mean "environment"'),
    (one("ports: [http]"), 4, "expected ports such as"),
    (one("ports: [{target: 80, host_ip: nas}]"), 4, "IP address"),
    (one("scale: 2\nports:\n- 80:80"), 6, "2 replicas on one node"),
    (
        one("volumes: [{type: bind, source: ./a, target: /a, bind: {create_host_path: false}}]"),
        4,
        "is missing",
    ),
    (one("volumes: ['data:/d']"), 4, 'no volume "data"'),
    (one("volumes_from: [db]"), 4, "mount the same named volumes"),
    (one("depends_on: [db]"), 4, 'there is no service "db"'),
    (one("init: true\ndepends_on: [db]", "  db: {image: d, depends_on: [app]}"), 5, "wait for each other"),
    (one("init: true\nstop_signal: LOUD"), 5, "SIGLOUD"),
    (one("user: ${NOBODY:?say who}"), 4, "say who"),
    (one("user: ${a b}"), 4, "write $$"),
    (one("extends: app"), 4, "in a cycle"),
    (one("env_file: none.env"), 4, "there is no file"),
    (one("image: twice"), 4, "given twice"),
    (one("network_mode: service:db"), 4, 'no service "db"'),
    (one("network_mode: container:db"), 4, "not supported"),
    (one("network_mode: service:db\nports: [80]", "  db: {image: d}"), 5, 'move it to "db"'),
    (one("pull_policy: bogus"), 4, '"missing" or "never"'),
    (one("ports: [80/sctp]"), 4, "use tcp or udp"),
    (one("deploy: {placement: {constraints: [big]}}"), 4, "expected a constraint"),
    ("include: [compose.yaml]\n" + one("init: true"), 1, "in a cycle"),
    ("services:\n\tapp: {}", 2, "not with tabs"),
    ("- a list", 1, "expected a mapping"),
    ("", 1, "expected a mapping"),
    ("a: &a [*a]", 1, "no complete value"),
    pytest.param(BOMB, 6, "more than 100000 values", id="aliases"),
    pytest.param("a: " + "[" * 100_000, 1, "nest", id="nesting"),
]


@pytest.mark.parametrize(("text", "line", "words"), MISTAKES)
def test_a_mistake_is_reported_at_its_line(tmp_path, text, line, words):
    before = time.process_time()
    result = read(tmp_path, text)
    assert result.job is None and words in render(result.errors), render(result.diagnostics)
    assert result.errors[0].range.line == line and time.process_time() - before < 2


def test_a_no_break_space_gets_a_warning(tmp_path):
    [warning] = read(tmp_path, one("command: echo\u00a0a")).warnings
    assert "no-break space" in warning.summary and warning.range.line == 4


def test_an_error_in_an_env_file_does_not_show_the_line(tmp_path):
    said = render(read(tmp_path, one("init: true", "--- .env\nA=1\nPASSWORD='hunter2\n")).errors)
    assert ".env:2:" in said and "hunter2" not in said


@pytest.mark.parametrize(
    "keys",
    [
        "env_file: %s",
        "volumes: ['%s:/x:ro']",
        "volumes: ['./links:/x:ro']",
        "extends: {file: %s, service: a}",
        "secrets: [s]",
    ],
)
@pytest.mark.parametrize("path", ["../outside", "./links/out"])
def test_no_file_outside_of_the_root_is_read(tmp_path, keys, path):
    root = tmp_path / "root"
    write(root, one(keys.replace("%s", path), f"secrets: {{s: {{file: {path}}}}}"))
    (tmp_path / "outside").write_text("A=1\n")
    (root / "links").mkdir()
    (root / "links/out").symlink_to(tmp_path / "outside")
    result = read_compose(
        (root / "compose.yaml").read_bytes(), str(root / "compose.yaml"), Options(root=str(root))
    )
    assert result.job is None and "points outside" in render(result.errors)


@pytest.mark.parametrize("rounds", [3, pytest.param(400, marks=pytest.mark.long)])
def test_damaged_projects_give_a_job_or_an_error(tmp_path, rounds):
    chance = random.Random(os.environ.get("SEED", rounds))
    pieces = [
        "",
        "[]",
        "{}",
        "~",
        "[~]",
        "[[1]]",
        "{a: }",
        "-1",
        "''",
        "true",
        "99999999999",
        "$",
        "!reset",
        "a:b:c:d",
        "\n",
    ]
    for name, text in PROJECTS.items():
        for _ in range(rounds):
            main, mark, rest = text.partition("\n--- ")
            at = chance.choice([at + 1 for at, char in enumerate(main) if char in " [\n"])
            end = chance.choice(
                [at, at + 1, *[found for each in ",]}\n" if (found := main.find(each, at)) > 0]]
            )
            result = read(tmp_path / name, main[:at] + chance.choice(pieces) + main[end:] + mark + rest)
            assert (result.job is None) == bool(result.errors)


def test_long_numbers_keep_their_digits(job):
    env = job("long_numbers").group("app").tasks[0].env
    assert env == {"A": "1234567890123456789", "B": "-1234567890123456789", "C": "18446744073709551615"}


def test_a_later_document_overrides_an_earlier_one(job):
    [task] = job("documents").group("app").tasks
    assert task.user == "b" and task.config["init"]


def test_an_override_replaces_a_secret_and_the_options_of_another_log_driver(job):
    [task] = job("override_whole").group("app").tasks
    assert len(task.templates) == 1 and task.config["logging"] == [{"type": "local"}]


def test_backslashes_in_a_command_are_read_as_compose_does(job):
    assert job("escapes").group("app").tasks[0].config["args"] == [
        "echo",
        "a$b\ncx'",
        "d\te",
        "f\\ng",
        "",
        "h",
    ]


def test_a_route_takes_its_limits(job):
    limits = "response_timeout: 30s, max_latency: 0.5s, max_error_percent: 5, error_statuses: [403, 4xx]"
    [claim] = job(one(f"x-encamp: {{route: {{host: a.com, port: 80, probe: false, {limits}}}}}")).claims
    route = claim.route
    assert (route.response_timeout_ns, route.max_latency_ns) == (30 * 10**9, 5 * 10**8)
    assert (route.max_error_percent, route.error_statuses, route.probe) == (5, ("403", "4xx"), False)


def test_a_route_publishes_only_the_port_for_the_ingress_nodes(job, tmp_path):
    made = job(
        one("expose: [80]\nx-encamp: {route: [a.com, {host: a.com, path: /api, port: 90, allow: 10.0.0.1}]}")
    )
    assert [(each.route.id, each.route.allow) for each in made.claims] == [
        ("a.com", ()),
        ("a.com/api", ("10.0.0.1",)),
    ]
    assert [each.label for each in made.group("app").networks[0].dynamic_ports] == [
        "encamp-route-80",
        "encamp-route-90",
    ]
    for keys, problem in (
        ("expose: [80, 90]", "needs the container's port"),
        ("expose: [80]\nnetwork_mode: host", "network_mode bridge"),
        ("expose: [80]\nnetworks: [back]", "all internal"),
    ):
        result = read(
            tmp_path / "shop",
            one(f"{keys}\nx-encamp: {{route: a.com}}", "networks: {back: {internal: true}}"),
        )
        assert result.job is None and problem in render(result.diagnostics)


@pytest.mark.parametrize(
    ("timings", "allowed_s"),
    [("interval: 20s, retries: 60", 1200), ("start_period: 4m, retries: 10", 540), ("interval: 2m", 360)],
)
def test_a_service_has_as_long_to_become_healthy_as_in_docker(job, timings, allowed_s):
    [group] = job(
        f"services: {{db: {{image: db, restart: always, healthcheck: {{test: ready, {timings}}}}}}}"
    ).task_groups
    assert allowed_s * SECOND < group.update.healthy_deadline_ns < group.update.progress_deadline_ns


def test_a_public_udp_port_leaves_the_tcp_port_of_its_number_private(tmp_path):
    job = read(tmp_path, one("ports: ['0.0.0.0:53:53/udp', '53:53']")).job
    ports = job.task_groups[0].networks[0].reserved_ports
    assert {each.protocol: each.all_addresses for each in ports} == {"udp": True, "tcp": False}


def test_an_override_replaces_the_route_of_the_same_host_and_path(tmp_path):
    routes = "[{host: a.example.com, port: 8000}, {host: a.example.com, path: /api, port: 9000}]"
    override = f"--- override.yaml\nservices: {{app: {{x-encamp: {{route: {routes}}}}}}}"
    job = read(tmp_path, one("x-encamp: {route: a.example.com}", override)).job
    assert [(service.port_label, len(service.routes)) for _, service, _ in job.task_groups[0].routed] == [
        ("8000", 1),
        ("9000", 1),
    ]
