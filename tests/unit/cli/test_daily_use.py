"""Small things that people see every day."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.job_list import JobStub
from daemon.cli.commands.agent import banner
from daemon.cli.terminal.text import render
from daemon.cli.views.allocs import events
from daemon.cli.views.jobs import alloc_table, job_list
from daemon.config.settings import AgentConfig
from daemon.jobspec.diff import diff_jobs
from daemon.jobspec.render import render_diff
from daemon.model.errors import InvalidInput
from daemon.model.networking.service import Check, Service
from daemon.model.tasks import EventType, TaskEvent
from daemon.rpc.address import parse_address
from tests.support.cli.records import make_alloc
from tests.support.serverkit import make_job


def test_events_of_one_moment_are_listed_newest_first():
    both = tuple(TaskEvent(type=each, time_ns=1) for each in (EventType.TERMINATED, EventType.RESTARTING))
    assert [line.split()[1] for line in render(events(both))[1:]] == ["Restarting", "Terminated"]


def test_people_see_the_name_of_an_allocations_node():
    assert make_alloc().node_name in render(alloc_table([make_alloc()], 0, by_name=True))[1]


def test_the_banner_has_the_url_of_the_web_ui():
    assert "http://127.0.0.1:4646/ui" in "\n".join(render(banner(AgentConfig(), [])))


def test_the_http_port_without_a_scheme_is_explained():
    with pytest.raises(InvalidInput, match=r"write https://10\.0\.0\.1:4646"):
        parse_address("10.0.0.1:4646").need_keys()


def test_the_plan_of_a_new_service_has_no_empty_defaults_but_all_of_the_users_values():
    service = Service(name="web", nomad_only=True, checks=(Check(name="up", type="tcp"),))
    after = replace(make_job(group={"services": (service,)}), meta={"retries": "0"})
    shown = render_diff(diff_jobs(make_job(), after), brief=True)
    assert '"tcp"' in shown and "Meta[retries]" in shown
    assert not any(word in shown for word in ("NomadOnly", "FromImage", '"false"'))


def test_ui_says_when_its_url_signs_nobody_in(agent, encamp):
    agent.on(api.AGENT_HEALTH, api.AGENT_HEALTH.response(http_url="http://127.0.0.1:4646"))
    agent.on(api.POLICY_LIST, api.POLICY_LIST.response())
    assert "set ENCAMP_TOKEN" in encamp("ui", "-show-url").err


def test_a_launch_is_listed_when_its_parent_is_gone():
    common = {"name": "", "namespace": "default", "type": "batch", "priority": 50, "status": "running"}
    parent, launch = JobStub(id="p", **common), JobStub(id="p/dispatch-1", parent_id="p", **common)
    assert launch.id in str(render(job_list([launch], all_namespaces=False)))
    assert launch.id not in str(render(job_list([parent, launch], all_namespaces=False)))
