"""Templates of a task that runs, when data is wrong or gone, servers are away, or the agent restarts."""

import base64
import errno
import random
from types import SimpleNamespace as Stub

import pytest

from daemon.model.networking.service import Service, ServiceInstance
from daemon.model.policies import SECOND
from daemon.model.security.credentials import Identity, Secret, SecretConfig
from daemon.model.tasks import STDERR
from daemon.node.disk import memory
from daemon.node.disk.layout import AllocLayout
from daemon.node.runner import last_lines
from daemon.node.runner.delivered import Delivered, redact
from daemon.node.runner.hooks import templates as template_hook
from daemon.node.runner.hooks.identity import IdentityHook
from daemon.node.templates import files
from daemon.node.templates.render import _missing
from tests.support.nodekit import make_job, make_task, running, until
from tests.support.templatekit import NEVER, VARIABLE, events, restarts, sources, started, template

OTHER = '{{ with nomadVar "other" }}{{ .word }}{{ end }}'


async def test_a_value_that_breaks_a_file_of_variables_does_not_end_the_task(tmp_path):
    server, env = sources(), template(f"WORD={VARIABLE}", env=True)
    async with started(tmp_path, server, env) as (_, alloc, folder):
        server.write("nomad/jobs/job", word="it's")
        (message,) = await until(lambda: events(server, alloc))
        assert (
            message.startswith("The previously rendered files are kept: local/file, line 1")
            and "toJSON" in message
        )
        assert (folder / "local/file").read_text() == "WORD=one"
        server.write("nomad/jobs/job", word="two")
        await until(lambda: restarts(server, alloc))
        assert not events(server, alloc, "Setup Failure")


async def test_a_variable_that_is_gone_holds_up_its_own_file_only(tmp_path):
    server = sources()
    follows = template(OTHER, "local/other", change_mode="signal")
    async with started(tmp_path, server, template(VARIABLE), follows) as (_, alloc, folder):
        del server.variables["nomad/jobs/job"]
        server.write("other", word="second")
        await until(lambda: events(server, alloc, "Signaling") and events(server, alloc))
        assert [(folder / name).read_text() for name in ("local/file", "local/other")] == ["one", "second"]
        assert events(server, alloc) == [
            "The previously rendered files are kept: Missing: variable nomad/jobs/job"
        ]


def no_space(*args):
    raise OSError(errno.ENOSPC, "No space left on device")


async def test_a_file_that_found_no_space_is_written_when_there_is_some(tmp_path, monkeypatch):
    monkeypatch.setattr(template_hook, "_RETRY_S", 0.01)
    server = sources()
    async with started(tmp_path, server, template(VARIABLE)) as (_, alloc, folder):
        with monkeypatch.context() as full:
            full.setattr(files, "write_file", no_space)
            server.write("nomad/jobs/job", word="two")
            await until(lambda: events(server, alloc))
        await until(lambda: restarts(server, alloc))
        assert (folder / "local/file").read_text() == "two"
        assert len(events(server, alloc)) == 1


async def test_a_change_that_is_taken_back_while_the_disk_is_full_leaves_the_file_too(tmp_path, monkeypatch):
    """The secrets are in memory, so the file is written, and only the note about it finds no space."""
    server = sources()
    async with started(tmp_path, server, template(VARIABLE, "secrets/file")) as (_, alloc, folder):
        with monkeypatch.context() as full:
            full.setattr(files, "write_digests", no_space)
            server.write("nomad/jobs/job", word="two")
            await until(lambda: events(server, alloc))
            assert (folder / "secrets/file").read_text() == "two"
            server.write("nomad/jobs/job", word="one")
            await until(lambda: (folder / "secrets/file").read_text() == "one")


@pytest.mark.parametrize("reader", ["once", "secret"])
async def test_a_task_is_not_restarted_while_it_could_not_start_again(tmp_path, reader):
    server = sources()
    once = (template(OTHER, "local/once", once=True),) if reader == "once" else ()
    secrets = (Secret(name="s", path="other"),) if reader == "secret" else ()
    async with started(tmp_path, server, template(VARIABLE), *once, secrets=secrets) as (_, alloc, _folder):
        del server.variables["other"]
        server.write("nomad/jobs/job", word="two")
        (message,) = await until(lambda: events(server, alloc))
        assert message.endswith("it could not start: Missing: variable other")
        assert not events(server, alloc, "Restart Signaled")
        server.write("other", word="back")
        await until(lambda: restarts(server, alloc))


async def test_a_task_starts_again_while_the_servers_are_away(tmp_path):
    server = sources()
    both = template(VARIABLE), template(OTHER, "local/once", once=True)
    async with started(tmp_path, server, *both) as (agent, alloc, _):
        server.away = True
        server.changed.notify()
        agent.runners[alloc].restart("web", all_tasks=False, reason="a test")
        task = agent.runners[alloc].core.tasks["web"]
        await until(lambda: task.record.attempt == 2 and task.record.handle is not None)
        server.away = False


async def test_a_restart_that_is_due_outlives_the_agent(tmp_path):
    server = sources()
    server.may_restart = False
    async with started(tmp_path, server, template(VARIABLE, rolling=True)) as (agent, alloc, folder):
        server.write("nomad/jobs/job", word="two")
        await until(lambda: (folder / "local/file").read_text() == "two")
        await agent.stop(kill_tasks=False)
    server.may_restart = True
    async with running(tmp_path, server):
        await until(lambda: events(server, alloc, "Restart Signaled"))


async def test_a_task_is_not_restarted_because_a_restart_takes_its_own_service_away(tmp_path):
    server, text = sources(), '{{ range nomadService "web" }}{{ .Port }}{{ end }}'
    both = template(text), template(text, "local/told", change_mode="signal")
    async with started(tmp_path, server, *both) as (_, alloc, folder):
        server.instances["web"] = (ServiceInstance(id="a", service_name="web", alloc_id=alloc, port=1),)
        server.changed.notify()
        await until(lambda: restarts(server, alloc))
        server.instances["web"] = ()
        server.changed.notify()
        await until(lambda: events(server, alloc, "Signaling"))
        assert [(folder / name).read_text() for name in ("local/file", "local/told")] == ["1", ""]
        assert restarts(server, alloc) == 1


async def test_the_time_alone_is_no_change(tmp_path):
    server = sources()
    timed = template('{{ timestamp "05.000000" }} ' + VARIABLE, change_mode="noop")
    follows = template(OTHER, "local/other", change_mode="signal")
    async with started(tmp_path, server, timed, follows) as (_, alloc, folder):
        first = (folder / "local/file").read_text()
        server.write("other", word="second")
        await until(lambda: events(server, alloc, "Signaling"))
        assert (folder / "local/file").read_text() == first
        server.write("nomad/jobs/job", word="two")
        await until(lambda: (folder / "local/file").read_text().endswith("two"))
        assert (folder / "local/file").read_text().split()[0] != first.split()[0]


async def test_configuration_and_services_name_the_variables_that_templates_set(tmp_path):
    server = sources("1h")
    task = {"config": {"run_for": "${WORD}"}, "services": (Service(name="web", tags=("for=${WORD}",)),)}
    async with started(tmp_path, server, template(f"WORD={VARIABLE}", env=True), **task) as (agent, alloc, _):
        assert (await until(lambda: server.services.get(alloc)))[0].tags == ("for=1h",)
        await agent.stop(kill_tasks=False)
    server.services.clear()
    async with running(tmp_path, server):
        assert (await until(lambda: server.services.get(alloc)))[0].tags == ("for=1h",)


async def test_templates_read_the_secrets_and_tokens_of_the_environment(tmp_path):
    task = {
        "secrets": (Secret(name="s", path="other"),),
        "env": {"WORD": "${secret.s.word}"},
        "identities": (Identity(env=True),),
    }
    text = template('{{ env "WORD" }} {{ env "NOMAD_TOKEN" }}')
    async with started(tmp_path, sources(), text, **task) as (_, _alloc, folder):
        assert (folder / "local/file").read_text() == "first default-token-1"


async def test_a_file_in_secrets_is_private_and_may_hold_any_bytes(tmp_path):
    server = sources(base64.b64encode(b"\xff\0\xfe").decode())
    binary = template(VARIABLE.replace(".word", ".word.Value | base64Decode"), "secrets/store")
    shared = template("x", "secrets/shared", perms="0640")
    async with started(tmp_path, server, binary, shared, template("x")) as (_, _alloc, folder):
        assert (folder / "secrets/store").read_bytes() == b"\xff\0\xfe"
        names = ("secrets/store", "secrets/shared", "local/file")
        assert [(folder / name).stat().st_mode & 0o777 for name in names] == [0o600, 0o640, 0o644]


async def test_an_error_of_the_driver_does_not_tell_a_secret(tmp_path):
    server = sources()
    task = make_task(config={"start_error": "no ${secret.s.word}"}, secrets=(Secret(name="s", path="other"),))
    async with running(tmp_path, server):
        alloc = server.place(make_job(task))
        assert await until(lambda: events(server, alloc, "Driver Failure")) == ["no [secret]"]


async def test_old_values_are_redacted_also_by_an_agent_that_has_not_read_them(tmp_path):
    server = sources("old-password")
    script = "cat local/file >&2; until test -e local/end; do sleep 0.05; done; exit 1"
    config = {"command": "/bin/sh", "args": ["-c", script]}
    task = make_task(driver="raw_exec", config=config, templates=(template(VARIABLE, change_mode="noop"),))
    async with running(tmp_path, server, raw_exec=True) as agent:
        alloc = server.place(make_job(task, restart_policy=NEVER))
        layout = AllocLayout(agent.config.alloc_path, alloc)
        await server.status(alloc, "running")
        await until(lambda: (layout.logs / "web.stderr.0").read_text())
        await agent.stop(kill_tasks=False)
    server.write("nomad/jobs/job", word="new-password")
    (layout.local("web") / "end").touch()
    async with running(tmp_path, server, raw_exec=True) as agent:
        await server.status(alloc, "failed")
        quoted = [each.details.get(STDERR) for each in server.allocs[alloc].task_states["web"].events]
        assert [each for each in quoted if each] == ["[secret]"]
        await agent.runners[alloc].done.wait()
        with pytest.raises(FileNotFoundError):
            memory.read(layout, "web")


@pytest.mark.parametrize(
    ("secret", "written"),
    [
        ("BEGIN\r\nhidden one\r\nhidden two\r\n", "{}"),
        ("hidden\twith a tab", "{}"),
        ("hidden" * 300, "the key is {}"),
        ("hidden" * 3000, "{}"),
        ("hidden\\'\"", "{!r}"),
    ],
    ids=["lines", "tab", "long", "longer than what is read", "quoted"],
)
def test_the_last_lines_show_no_part_of_a_secret(tmp_path, secret, written):
    (tmp_path / "alloc/logs").mkdir(parents=True)
    (tmp_path / "alloc/logs/web.stderr.0").write_text(written.format(secret) + "\nthe end\n")
    found = last_lines.read(tmp_path, "web", None, lambda text: redact(text, [secret]))
    assert "hidden" not in found and found.endswith("the end")


async def test_each_token_is_renewed_at_its_own_time(tmp_path):
    hour, now_ns = 3600 * SECOND, 0
    short, long = Identity(name="short", ttl_ns=hour), Identity(name="long", ttl_ns=24 * hour)

    async def sign(_alloc_id, _task, allow_stale):
        return {"short": "a", "long": "b"}

    def agent():
        deps = Stub(watcher=Stub(tokens=sign), random_=random.Random(1), now_ns=lambda: now_ns)
        return IdentityHook(
            Stub(name="web", deps=deps, knows_last_start=True, placed=lambda: Stub(alloc=Stub(id="id")))
        )

    delivered = Delivered()
    await agent().renew((short, long), None, delivered)
    now_ns = hour * 6 // 10
    assert await agent().wait_until_due((short, long), delivered.renew_ns) == [short], (
        "an agent that starts does not wait anew"
    )


@pytest.mark.parametrize(
    ("lack", "words"),
    [
        ("kv.block(app/db/pass)", "key app/db/pass (the item pass of the variable app/db; it exists, but"),
        ("kv.block(domain)", "key domain (the item domain of the variable nomad/jobs)"),
    ],
)
def test_a_missing_key_names_the_variable_to_write(lack, words):
    assert _missing(lack, ["app/db", "kv/app"]).startswith(words)


async def test_a_key_at_the_top_is_read_from_the_variable_of_all_jobs(tmp_path):
    server = sources()
    server.write("nomad/jobs", domain="example.org")
    text = template('{{ key "domain" }}{{ range service "traefik.enable=true.web" }}{{ end }}')
    async with started(tmp_path, server, text) as (_, _alloc, folder):
        assert (folder / "local/file").read_text() == "example.org"


async def test_a_secret_is_asked_for_in_the_namespace_that_it_names(tmp_path):
    server = sources()
    secret = Secret(name="s", path="other", config=SecretConfig(namespace="shared"))
    async with started(tmp_path, server, secrets=(secret,)):
        assert {(want.namespace, want.name) for wants in server.asked for want in wants} == {
            ("shared", "other")
        }
