"""Commands about variables: what they send, what they print, and how they end."""

import io
import json
import sys
from pathlib import Path
from types import SimpleNamespace

import pytest

from daemon.api import catalog as api
from daemon.cli import variable_file
from daemon.model.errors import Conflict, DeadlineExceeded, InvalidInput, NotFound, Unavailable
from daemon.model.security.variable import RootKey, Variable, VariableLock, VariableStub
from daemon.model.server import ServerHealth
from tests.support.cli.scripted_agent import Encamp, ScriptedAgent

HELD = Variable(path="app/db", items={"user": "app", "pass-word": 'a"${b}'}, jobs=("web",), modify_index=7)


@pytest.fixture
def cluster(agent: ScriptedAgent) -> ScriptedAgent:
    agent.on(
        api.VARIABLE_GET,
        lambda request: api.VariableGetResponse(variable=HELD if request.path == HELD.path else None),
    )
    agent.on(api.VARIABLE_PUT, api.Empty(index=8))
    for method in (api.VARIABLE_ACQUIRE, api.VARIABLE_RELEASE, api.VARIABLE_RENEW):
        agent.on(method, api.Empty(index=9))
    return agent


def typed(monkeypatch: pytest.MonkeyPatch, text: str | bytes) -> None:
    data = text if isinstance(text, bytes) else text.encode()
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(data), isatty=lambda: False))


def sent(cluster: ScriptedAgent) -> api.VariablePutRequest:
    request = cluster.called(api.VARIABLE_PUT)[-1]
    assert isinstance(request, api.VariablePutRequest)
    return request


def test_a_write_without_a_flag_is_for_a_new_variable(cluster: ScriptedAgent, encamp: Encamp) -> None:
    done = encamp("var", "put", "app/db", "k=v=w", "empty=")
    assert done.code == 0 and "index 8" in done.out
    assert sent(cluster).items == {"k": "v=w", "empty": ""} and sent(cluster).check_index == 0
    encamp("var", "put", "-force", "app/db", "k=v")
    assert sent(cluster).check_index == -1
    encamp("var", "put", "-check-index", "5", "app/db", "k=v")
    assert sent(cluster).check_index == 5


def test_new_values_leave_the_jobs_that_may_read_them(cluster: ScriptedAgent, encamp: Encamp) -> None:
    for words, jobs in (((), ("web",)), (("-job", "other"), ("other",)), (("-job", ""), ())):
        assert encamp("var", "put", "-force", *words, "app/db", "k=v").code == 0
        assert sent(cluster).jobs == jobs


def test_what_was_read_is_written_back_if_nobody_has_changed_it(
    cluster: ScriptedAgent, encamp: Encamp, monkeypatch: pytest.MonkeyPatch
) -> None:
    typed(monkeypatch, encamp("var", "get", "app/db").out)
    done = encamp("var", "put", "-", "user=admin")
    assert done.code == 0, done.err
    request = sent(cluster)
    assert (request.path, request.jobs, request.check_index) == ("app/db", ("web",), 7)
    assert request.items == {**HELD.items, "user": "admin"}


def test_values_come_from_files_and_from_stdin_as_they_are(
    cluster: ScriptedAgent, encamp: Encamp, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    file = tmp_path / "secret"
    file.write_bytes(b"line\r\n")
    typed(monkeypatch, "piped\n")
    encamp("var", "put", "a", f"file=@{file}", "in=-", "at=\\@home", "dash=\\-")
    assert sent(cluster).items == {"file": "line\r\n", "in": "piped\n", "at": "@home", "dash": "\\-"}


def test_a_key_that_templates_read_in_another_way_is_named(cluster: ScriptedAgent, encamp: Encamp) -> None:
    assert 'index . "a-b"' in encamp("var", "put", "a", "a-b=1").err
    assert not encamp("var", "put", "a", "a_b=1").err


@pytest.mark.parametrize("form", ["hcl", "json"])
def test_an_example_and_what_is_printed_are_files_that_can_be_submitted(
    cluster: ScriptedAgent, encamp: Encamp, tmp_path: Path, form: str
) -> None:
    file = tmp_path / f"spec.nv.{form}"
    assert encamp("var", "init", "-out", form, str(file)).code == 0
    assert encamp("var", "init", "-out", form, str(file)).code == 1
    encamp("var", "put", f"@{file}")
    assert sent(cluster).path == "nomad/jobs/web" and sent(cluster).items["password"] == "change me"
    file.write_text(encamp("var", "get", "-out", form, "app/db").out)
    found = variable_file.read_variable(str(file))
    assert (found.path, found.items, found.jobs) == (HELD.path, HELD.items, HELD.jobs)


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('path = "a"\nitem = {}', "has no 'item'"),
        ('items = ["a"]', "items {"),
        ("items { a = [1] }", "is text"),
        ("items {", "is not a valid variable specification"),
        (b"\xff\x00\x01", "is not a valid variable specification"),
        ('items = { a = "b" }', "names no path"),
    ],
    ids=[
        "an unknown key",
        "items as a list",
        "a list as a value",
        "half a file",
        "bytes",
        "not a valid variable path",
    ],
)
def test_files_that_are_no_variable(
    cluster: ScriptedAgent, encamp: Encamp, tmp_path: Path, text: str | bytes, words: str
) -> None:
    file = tmp_path / "spec"
    file.write_bytes(text if isinstance(text, bytes) else text.encode())
    done = encamp("var", "put", f"@{file}")
    assert done.code == 1 and words in done.err and not cluster.called(api.VARIABLE_PUT)


def test_one_value_is_printed_alone(cluster: ScriptedAgent, encamp: Encamp) -> None:
    assert encamp("var", "get", "-item", "user", "app/db").out == "app"
    assert "it has pass-word, user" in encamp("var", "get", "-item", "x", "app/db").err
    assert encamp("var", "get", "nosuch").code == 1
    shown = encamp("var", "get", "-out", "table", "app/db").out
    assert "Check Index = 7" in shown and "user" in shown


def test_lists_are_json_for_programs(cluster: ScriptedAgent, encamp: Encamp) -> None:
    rows = (VariableStub(path="a", lock=VariableLock()), VariableStub(path="b"))
    cluster.on(api.VARIABLE_LIST, api.VariableListResponse(variables=rows))
    assert [row["Path"] for row in json.loads(encamp("var", "list").out)] == ["a", "b"]
    assert encamp("var", "list", "-out", "terse").out == "a\nb\n"
    assert "held" in encamp("var", "list", "-out", "table").out


def test_the_keys_are_listed_with_their_use(cluster: ScriptedAgent, encamp: Encamp) -> None:
    keys = (RootKey(id="new"), RootKey(id="old"))
    cluster.on(api.ROOT_KEY_LIST, api.RootKeyListResponse(keys=keys, variables={"old": 3}))
    cluster.on(api.ROOT_KEY_ROTATE, api.Empty(index=1))
    _, new, old = encamp("operator", "root", "keyring", "list").out.splitlines()
    assert new.split()[:2] == ["new", "active"] and old.split()[::3] == ["old", "3"]
    assert encamp("operator", "root", "keyring", "rotate", "-now").code == 0


def test_a_command_runs_while_it_holds_the_lock(cluster: ScriptedAgent, encamp: Encamp) -> None:
    done = encamp("var", "lock", "a", "echo $((1 + 1)); exit 7")
    assert (done.code, done.out) == (1, "2\n") and "exit code 7" in done.err
    (taken,) = cluster.called(api.VARIABLE_ACQUIRE)
    assert cluster.called(api.VARIABLE_RELEASE)[0].lock_id == taken.lock.id
    assert encamp("var", "lock", "-shell=false", "a", "echo", "$HOME").out == "$HOME\n"


def test_a_lock_that_somebody_holds_is_waited_for(cluster: ScriptedAgent, encamp: Encamp) -> None:
    answers = [Conflict("locked"), api.Empty(index=1)]

    def acquire(_: object) -> object:
        answer = answers.pop(0)
        if isinstance(answer, Exception):
            raise answer
        return answer

    cluster.on(api.VARIABLE_ACQUIRE, acquire)
    cluster.on(api.VARIABLE_LIST, api.VariableListResponse(index=5))
    done = encamp("var", "lock", "a", "echo mine")
    assert done.out == "mine\n" and "waiting" in done.err


@pytest.mark.parametrize("error", [Conflict("held by another"), Unavailable("no leader")])
def test_a_command_is_stopped_when_its_lock_is_lost(
    cluster: ScriptedAgent, encamp: Encamp, monkeypatch: pytest.MonkeyPatch, error: Exception
) -> None:
    def renew(_: object) -> object:
        raise error

    monkeypatch.setattr("daemon.cli.commands.var.lock._PARTS", 100)
    cluster.on(api.VARIABLE_RENEW, renew)
    cluster.on(api.VARIABLE_RELEASE, lambda _: (_ for _ in ()).throw(NotFound("not held")))
    done = encamp("var", "lock", "-max-retry", "0", "a", "exec sleep 60")
    assert done.code == 1 and str(error.args[0] if error.args else error) in done.err


def fails(error):
    def answer(_):
        raise error

    return answer


def in_turn(*answers):
    left = list(answers)
    return lambda request: fails(left.pop(0))(request) if isinstance(left[0], Exception) else left.pop(0)


@pytest.mark.parametrize(
    "error", [Unavailable("no leader", retry_after_s=1), DeadlineExceeded("no response")]
)
def test_waiting_for_a_lock_outlasts_a_time_without_a_leader(cluster, encamp, monkeypatch, error):
    monkeypatch.setattr("daemon.cli.commands.var.lock._RETRY_S", 0)
    cluster.on(api.VARIABLE_ACQUIRE, in_turn(Conflict("locked"), error, api.Empty(index=1)))
    cluster.on(api.VARIABLE_LIST, fails(error))
    assert encamp("var", "lock", "a", "echo mine").out == "mine\n"


def test_a_lock_whose_answer_was_lost_is_recognized_as_our_own(cluster, encamp, monkeypatch):
    monkeypatch.setattr("daemon.cli.commands.var.lock._RETRY_S", 0)
    cluster.on(api.VARIABLE_ACQUIRE, in_turn(DeadlineExceeded("no response"), Conflict("locked")))
    assert encamp("var", "lock", "a", "echo mine").out == "mine\n"


def test_a_release_that_fails_hides_nothing(cluster, encamp, monkeypatch):
    cluster.on(api.VARIABLE_RELEASE, fails(DeadlineExceeded("no response to the release")))
    done = encamp("var", "lock", "a", "true")
    assert done.code == 0 and "will expire after its ttl" in done.err
    monkeypatch.setattr("daemon.cli.commands.var.lock._PARTS", 100)
    cluster.on(api.VARIABLE_RENEW, fails(DeadlineExceeded("no response")))
    done = encamp("var", "lock", "-max-retry", "0", "a", "exec sleep 60")
    assert done.code == 1 and "the lock is lost, and the command was stopped" in done.err


def test_a_command_that_does_not_exist_is_named(cluster, encamp):
    done = encamp("var", "lock", "-shell=false", "a", "no-such-program")
    assert (
        done.code == 1 and "cannot run 'no-such-program'" in done.err and cluster.called(api.VARIABLE_RELEASE)
    )


def test_a_server_that_is_too_old_for_variables_is_named(cluster, encamp):
    servers = tuple(
        ServerHealth(id=name, version=version) for name, version in (("a", "0.10.0"), ("b", "0.1.0"))
    )
    cluster.on(api.SERVER_MEMBERS, api.MembersResponse(servers=servers))
    cluster.on(api.VARIABLE_GET, fails(NotFound("no such RPC method: 'Variables.Read'")))
    done = encamp("var", "get", "a")
    assert done.code == 1 and "finish the upgrade of server b (version 0.1.0) first" in done.err


def test_a_value_that_is_no_text_is_refused(tmp_path: Path) -> None:
    file = tmp_path / "key.der"
    file.write_bytes(bytes(range(256)))
    with pytest.raises(InvalidInput, match="base64"):
        variable_file.read_items([f"a=@{file}"])
