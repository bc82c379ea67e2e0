"""The small blocks of real job files: what is kept of them, and what is refused when a job is submitted."""

import pytest

from daemon.api.jobs import JobResponse
from daemon.cli.terminal import text
from daemon.cli.views.jobs import job_pairs
from daemon.jobspec.diagnostics import render
from daemon.jobspec.diff import diff_jobs
from daemon.jobspec.parse import parse_job
from daemon.jobspec.render import render_diff
from daemon.jobspec.updates import is_destructive
from daemon.model.base import to_json
from daemon.model.job import Task
from daemon.model.resources import AllocatedPort
from daemon.node.env.interpolate import Interpolator, NodeFacts
from daemon.node.services.registrations import port_in_task
from tests.support.fleetkit import MiniWorld, make_node


def read(job="", group="", task="", driver="exec", command="x"):
    body = f'task "t" {{\ndriver = "{driver}"\nconfig {{ command = "{command}" }}\n{task}\n}}'
    return parse_job(f'job "j" {{\n{job}\ngroup "g" {{\n{group}\n{body}\n}}\n}}')


def accepted(**parts):
    result = read(**parts)
    assert result.job is not None, render(result.diagnostics)
    return result.job


def task_of(**parts):
    return accepted(**parts).task_groups[0].tasks[0]


def refusal(**parts):
    return render(read(**parts).errors)


UI = 'ui {\ndescription = "The\\nshop"\nlink {\nlabel = "Docs"\nurl = "https://docs.example"\n}\n}'
POLICY = 'policy {\ncooldown = "1m"\ncheck "load" { target = 70 }\n}'
CNI = 'network {\nmode = "cni/x"\ncni { args = { IP = "%s" } }\n}'
VOLUME = 'volume "v" {\nsource = "v"\n%s\n}'
CHECK = (
    'check {\ntype = "http"\npath = "/"\ninterval = "5s"\ntimeout = "1s"\nheader { Host = ["a.example"] }\n}'
)


@pytest.mark.parametrize(
    ("parts", "shown", "replaces"),
    [
        ({"job": UI}, "docs.example", False),
        ({"task": f'scaling "mem" {{\nmax = 9\n{POLICY}\n}}'}, '"70"', False),
        ({"group": f'service {{\nport = "80"\n{CHECK}\n}}'}, "a.example", False),
        ({"group": CNI % "10.0.0.7"}, "10.0.0.7", True),
        ({"group": 'network {\ndns { servers = ["10.0.0.53"] }\n}'}, "10.0.0.53", True),
        ({"group": VOLUME % 'mount_options { mount_flags = ["noatime"] }'}, "noatime", True),
        ({"group": "ephemeral_disk { migrate = true }"}, "Migrate", True),
    ],
)
def test_a_block_survives_inspect_and_shows_in_a_plan(parts, shown, replaces):
    job = accepted(**parts)
    assert parse_job(to_json({"Job": job})).job == job
    assert shown in render_diff(diff_jobs(accepted(), job))
    assert is_destructive(accepted(), job, "g") == replaces


def test_a_plan_shows_the_policy_of_a_group_with_its_numbers_and_blocks():
    assert '"70"' in render_diff(diff_jobs(None, accepted(group=f"scaling {{\nmax = 9\n{POLICY}\n}}")))


def test_the_status_of_a_job_has_its_description_and_links():
    assert text.render(job_pairs(JobResponse(job=accepted(job=UI))))[-2:] == [
        "Description = The shop",
        "Link        = Docs: https://docs.example",
    ]
    assert "at most 1000" in refusal(job=f'ui {{ description = "{"x" * 1001}" }}')


def test_scaling_in_a_task_is_accepted_without_effect():
    task = task_of(task='scaling "cpu" {\nmin = 500\nmax = 900\n}')
    assert task.scaling_policies[0].type == "vertical_cpu" and task.resources == task_of().resources
    assert 'not for "disk"' in refusal(task='scaling "disk" {}')


def test_a_task_has_the_secrets_of_its_group_and_job_unless_it_uses_their_names():
    secret = 'secret "{}" {{ path = "{}" }}\n'.format
    task = task_of(
        job=secret("a", "job") + secret("b", "job"), group=secret("b", "group"), task=secret("c", "task")
    )
    assert {each.name: each.path for each in task.secrets} == {"a": "job", "b": "group", "c": "task"}


def test_arguments_for_plugins_have_no_semicolon_and_mount_flags_lift_no_restriction():
    assert "semicolon" in refusal(group=CNI % "a;b")
    assert "not a mount flag for host volumes" in refusal(
        group=VOLUME % 'mount_options { mount_flags = ["suid"] }'
    )


def test_a_hostname_with_raw_exec_or_in_host_mode_is_refused_at_submission():
    assert "cannot set a hostname" in refusal(
        group='network {\nmode = "bridge"\nhostname = "h"\n}', driver="raw_exec"
    )
    assert "requires a network namespace" in refusal(group='network { hostname = "h" }')


def test_an_unknown_mode_is_refused_and_a_network_that_no_node_has_is_waited_for():
    assert 'no network mode "foo"' in refusal(group='network { mode = "foo" }')
    node = make_node("a", attributes={"driver.exec": "1"})
    failed = MiniWorld([node]).run(accepted(group=CNI % "x")).evaluation.failed_tg_allocs["g"]
    assert failed.constraint_filtered == {'network mode "cni/x" missing': 1}


def test_a_disk_of_100_mb_is_refused_with_the_default_logs():
    assert "do not fit on a disk of 100 MB" in refusal(group="ephemeral_disk { size = 100 }")


def test_a_service_without_a_provider_needs_no_consul():
    [group] = accepted(group='service { port = "80" }').task_groups
    assert group.services[0].provider == "nomad" and not group.constraints


def test_an_empty_consul_block_has_no_effect():
    assert accepted(group="consul {}", task="consul {}") == accepted()


@pytest.mark.parametrize("key", ["cluster", "namespace", "partition"])
def test_the_keys_of_a_consul_block_have_no_effect(key):
    assert accepted(group=f'consul {{ {key} = "other" }}') == accepted()


@pytest.mark.parametrize(
    ("line", "stored"),
    [
        ("", ("nomad", False)),
        ('provider = "consul"', ("consul", False)),
        ('provider = "nomad"', ("nomad", True)),
    ],
)
def test_the_provider_of_a_service_is_stored(line, stored):
    [service] = accepted(group=f"service {{\n{line}\n}}").task_groups[0].services
    assert (service.provider, service.nomad_only) == stored


def test_the_default_identity_may_have_a_ttl():
    assert task_of(task='identity {\nfile = true\nttl = "1s"\n}').identities[0].ttl_ns == 10**9


def test_an_identity_with_a_script_or_with_a_filepath_and_no_file_is_refused():
    assert "change_mode" in refusal(task='identity {\nname = "a"\nchange_mode = "script"\n}')
    assert "requires file = true" in refusal(task='identity {\nname = "a"\nfilepath = "local/x"\n}')


def test_two_identities_of_one_name_are_refused():
    assert 'two identities "a"' in refusal(task=2 * 'identity { name = "a" }\n')


def test_a_token_outside_of_the_allocation_is_refused():
    assert "outside" in refusal(task='identity {\nfile = true\nfilepath = "../../../x"\n}')


def test_an_identity_without_audience_or_ttl_or_in_the_environment_without_a_restart_is_warned_of():
    for keys, words in (
        ('name = "api"', "audience"),
        ('aud = ["a"]', "never expires"),
        ('ttl = "1h"', "keeps the old token"),
    ):
        assert words in render(read(task=f"identity {{\nenv = true\n{keys}\n}}").warnings)


def test_an_action_with_a_space_in_its_name_or_twice_in_a_task_is_refused():
    action = 'action "{}" {{ command = "x" }}\n'.format
    assert task_of(task=action("a")).actions
    assert "is not a valid" in refusal(task=action("a b")) and "two" in refusal(task=2 * action("a"))


def test_max_run_duration_is_refused_in_a_service_job():
    assert "only batch jobs" in refusal(group='max_run_duration = "2s"')


def test_an_escaped_directive_reaches_the_task_as_text():
    texts = Interpolator({}, NodeFacts(id="n", name="n"))
    assert texts.value(task_of(command="%%{http_code}").config) == {"command": "%{http_code}"}


@pytest.mark.parametrize(
    "keys",
    [
        'address_mode = "driver"',
        'protocol = "HTTPS"',
        'on_update = "ignore_warnings"',
        "failures_before_warning = 2",
        "check_restart {\nlimit = 3\nignore_warnings = true\n}",
    ],
)
def test_checks_that_were_written_for_consul_are_accepted(keys):
    (service,) = task_of(task=f'service {{\nport = "80"\n{CHECK[:-1]}{keys}\n}}\n}}').services
    assert not service.checks[0].may_fail


def test_the_address_of_a_container_goes_with_the_port_of_its_port_map():
    task = Task(name="t", driver="docker", config={"port_map": [{"http": 80}]})
    assert port_in_task(task, AllocatedPort(label="http", value=20001), "http") == 80
    assert port_in_task(task, AllocatedPort(label="admin", value=20002, to=81), "admin") == 81


def test_the_default_cluster_of_consul_has_no_effect():
    assert accepted(group='consul { cluster = "default" }') == accepted()


@pytest.mark.parametrize(("written", "meant"), [("", "host"), ("Bridge", "bridge"), ("CNI/Lan", "cni/Lan")])
def test_a_network_mode_may_be_empty_or_have_capitals(written, meant):
    assert accepted(group=f'network {{ mode = "{written}" }}').task_groups[0].networks[0].mode == meant
