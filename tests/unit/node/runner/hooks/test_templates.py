"""Templates on a node: what a task waits for, when its files change, and what never ends a task that runs."""

import os
from contextlib import asynccontextmanager

import pytest
from msgspec.structs import replace

from daemon.model.errors import InvalidInput
from daemon.model.networking.service import Health, ServiceInstance
from daemon.model.policies import SECOND, RestartPolicy
from daemon.model.security.credentials import Identity
from daemon.model.template import ChangeScript, Template
from daemon.node.disk.layout import AllocLayout
from daemon.node.templates.files import parts_of
from tests.support.nodekit import make_job, make_task, running, until
from tests.support.templatekit import VARIABLE, Sources, events, template


@asynccontextmanager
async def placed(tmp_path, *templates, server=None, **group):
    server = server or Sources()
    async with running(tmp_path, server) as agent:
        alloc = server.place(make_job(make_task(templates=templates), **group))
        folder = agent.config.alloc_path / alloc / "web"
        yield server, agent, alloc, folder


async def test_a_task_waits_until_all_that_its_templates_need_is_there_and_says_for_what(
    tmp_path, monkeypatch
):
    monkeypatch.setattr("daemon.node.templates.render.REPORT_AFTER_S", 0.05)
    async with placed(tmp_path, template(VARIABLE)) as (server, _agent, alloc, folder):
        await until(lambda: events(server, alloc))
        assert events(server, alloc) == ["Missing: variable nomad/jobs/job"]
        assert server.allocs[alloc].task_states["web"].state == "pending"
        server.write("nomad/jobs/job", word="here")
        await server.status(alloc, "running")
        assert (folder / "local/file").read_text() == "here"


async def test_a_change_restarts_the_task_and_does_not_use_up_its_restarts(tmp_path):
    server = Sources()
    server.write("nomad/jobs/job", word="one")
    never = RestartPolicy(attempts=0, interval_ns=SECOND, delay_ns=0, mode="fail")
    two = (template(VARIABLE), template(VARIABLE + "!", "local/other"))
    async with placed(tmp_path, *two, server=server, restart_policy=never) as (_, _agent, alloc, folder):
        await server.status(alloc, "running")
        server.write("nomad/jobs/job", word="two")
        state = await until(lambda: (s := server.allocs[alloc].task_states["web"]) and s.restarts and s)
        await until(lambda: server.allocs[alloc].task_states["web"].state == "running")
        assert (folder / "local/file").read_text() == "two" and (folder / "local/other").read_text() == "two!"
        assert state.restarts == 1 and not state.failed
        (why,) = events(server, alloc, "Restart Signaled")
        assert events(server, alloc, "Restarting") == [why]
        assert why == "Its templates have changed: local/file, local/other"


async def test_a_signal_and_a_script_leave_the_task_running(tmp_path):
    server = Sources()
    server.write("nomad/jobs/job", word="one")
    script = ChangeScript(command="/reload", args=("now",))
    quiet = template(VARIABLE, "local/quiet", change_mode="noop")
    told = template(VARIABLE, "local/told", change_mode="signal", change_signal="sigusr1")
    ran = template(VARIABLE, "local/ran", change_mode="script", change_script=script)
    async with placed(tmp_path, quiet, told, ran, server=server) as (_, _agent, alloc, folder):
        await server.status(alloc, "running")
        server.write("nomad/jobs/job", word="two")
        await until(lambda: events(server, alloc, "Signaling"))
        assert events(server, alloc, "Signaling") == ["SIGUSR1 sent: Its templates have changed"]
        await until(lambda: any("/reload" in each for each in events(server, alloc)))
        assert (folder / "local/quiet").read_text() == "two"
        assert server.allocs[alloc].task_states["web"].restarts == 0


async def test_variables_of_a_file_reach_the_task_and_a_template_may_be_rendered_once(tmp_path):
    server = Sources()
    server.write("nomad/jobs/job", word="one")
    env = template(f"WORD={VARIABLE}", "secrets/env", env=True, once=True)
    async with placed(tmp_path, env, server=server) as (_, agent, alloc, folder):
        await server.status(alloc, "running")
        assert (folder / "secrets/env").read_text() == "WORD=one"
        server.write("nomad/jobs/job", word="two")
        await until(lambda: len(server.asked) > 2)
        assert (folder / "secrets/env").read_text() == "WORD=one"


async def test_a_healthy_task_outlives_bad_data_and_servers_that_are_away(tmp_path, caplog):
    server = Sources()
    server.write("nomad/jobs/job", word="3")
    number = '{{ with nomadVar "nomad/jobs/job" }}{{ print .word | parseInt }}{{ end }}'
    async with placed(tmp_path, template(number), server=server) as (_, _agent, alloc, folder):
        await server.status(alloc, "running")
        server.write("nomad/jobs/job", word="hunter2")
        (told,) = await until(lambda: events(server, alloc))
        assert told.startswith("The previously rendered files are kept") and "hunter2" not in told
        server.away = True
        server.changed.notify()
        await until(lambda: "no server responds" in caplog.text)
        server.away = False
        server.write("nomad/jobs/job", word="4")
        await until(lambda: (folder / "local/file").read_text() == "4")
        assert server.allocs[alloc].client_status == "running"


async def test_what_a_task_writes_into_its_own_file_stays(tmp_path):
    server = Sources()
    server.write("nomad/jobs/job", word="one")
    async with placed(tmp_path, template(VARIABLE, change_mode="noop"), server=server) as (
        _,
        agent,
        alloc,
        folder,
    ):
        await server.status(alloc, "running")
        (folder / "local/file").write_text("mine")
        agent.runners[alloc].restart("web", all_tasks=False, reason="a test")
        await until(lambda: server.allocs[alloc].task_states["web"].restarts)
        await until(lambda: server.allocs[alloc].task_states["web"].state == "running")
        assert (folder / "local/file").read_text() == "mine"
        server.write("nomad/jobs/job", word="two")
        await until(lambda: (folder / "local/file").read_text() == "two")


async def test_only_services_that_work_are_rendered(tmp_path):
    server = Sources()
    row = ServiceInstance(id="a", service_name="db", address="10.0.0.1", port=1, status=Health.PASSING)
    server.instances["db"] = (row, replace(row, id="b", port=2, status=Health.FAILING))
    server.changed.notify()
    text = (
        '{{ range nomadService "db" }}{{ .Port }} {{ end }}{{ range service "db|any" }}{{ .Port }} {{ end }}'
    )
    async with placed(tmp_path, template(text), server=server) as (_, _agent, alloc, folder):
        await server.status(alloc, "running")
        assert (folder / "local/file").read_text().split() == ["1", "1", "2"]


async def test_files_for_consul_and_vault_read_variables(tmp_path):
    server = Sources()
    server.write("kv/app", word="one")
    text = '{{ key "kv/app/word" }} {{ with secret "kv/data/app" }}{{ .Data.data.word }} {{ .Data.word }}{{ end }}'
    async with placed(tmp_path, template(text), server=server) as (_, _agent, alloc, folder):
        await server.status(alloc, "running")
        assert (folder / "local/file").read_text() == "one one one"


async def test_a_template_with_an_error_fails_the_task_with_the_place(tmp_path):
    bad = Template(source="local/bad.tpl", destination="local/file")
    async with placed(tmp_path, template("{{ if }}", "local/bad.tpl", left_delimiter="<<"), bad) as (
        server,
        _agent,
        alloc,
        _folder,
    ):
        await server.status(alloc, "failed")
        assert "local/bad.tpl" in events(server, alloc, "Setup Failure")[0]


async def test_tokens_come_as_files_and_variables_and_are_renewed_after_half_their_time(
    tmp_path, monkeypatch
):
    monkeypatch.setattr("daemon.node.runner.hooks.identity._RENEW_MIN_S", 0.01)
    server = Sources()
    identities = (
        Identity(env=True, aud=("a",)),
        Identity(name="vault", file=True, ttl_ns=SECOND // 5, change_mode="signal"),
    )
    async with running(tmp_path, server) as agent:
        alloc = server.place(make_job(make_task(identities=identities)))
        await server.status(alloc, "running")
        file = agent.config.alloc_path / alloc / "web/secrets/nomad_vault.jwt"
        assert file.stat().st_mode & 0o777 == 0o600
        await until(lambda: events(server, alloc, "Signaling"))
        assert events(server, alloc, "Signaling")[0] == "SIGHUP sent: Its identity was renewed"
        await until(
            lambda: file.read_text().startswith("vault-token-") and file.read_text() != "vault-token-1"
        )


async def test_a_rolling_restart_waits_for_its_slot(tmp_path):
    server = Sources()
    server.may_restart = False
    server.write("nomad/jobs/job", word="one")
    async with placed(tmp_path, template(VARIABLE, rolling=True), server=server) as (
        _,
        _agent,
        alloc,
        folder,
    ):
        await server.status(alloc, "running")
        server.write("nomad/jobs/job", word="two")
        await until(lambda: (folder / "local/file").read_text() == "two")
        assert server.allocs[alloc].task_states["web"].restarts == 0
        server.may_restart = True
        await until(lambda: server.allocs[alloc].task_states["web"].restarts)


async def test_a_file_has_the_mode_that_the_job_gives(tmp_path):
    async with placed(tmp_path, template("x", perms="0600", gid=os.getgid())) as (
        server,
        _agent,
        alloc,
        folder,
    ):
        await server.status(alloc, "running")
        assert (folder / "local/file").stat().st_mode & 0o777 == 0o600


async def test_nothing_is_asked_for_any_more_when_the_allocation_is_over(tmp_path):
    server = Sources()
    server.write("nomad/jobs/job", word="one")
    async with placed(tmp_path, template(VARIABLE), server=server) as (_, agent, alloc, _folder):
        await server.status(alloc, "running")
        assert agent._watcher._subscriptions
        server.stop(alloc)
        await server.status(alloc, "complete")
        await until(lambda: not agent._watcher._subscriptions)


@pytest.mark.parametrize(
    ("path", "parts"),
    [
        ("local/a", "web/local/a"),
        ("/local/a", "web/local/a"),
        ("/alloc/data/a", "alloc/data/a"),
        ("../alloc/a", "alloc/a"),
        ("ROOT/web/secrets/a", "web/secrets/a"),
        ("../../a", ""),
        ("../web/../../a", ""),
        ("private/templates", ""),
        ("..", ""),
        ("a\0b", ""),
    ],
)
def test_paths_lead_to_one_place_inside_the_allocation(tmp_path, path, parts):
    layout = AllocLayout(tmp_path, "id")
    path = path.replace("ROOT", str(layout.root))
    if parts:
        assert "/".join(parts_of(layout, "web", path)) == parts
        return
    with pytest.raises(InvalidInput):
        parts_of(layout, "web", path)
