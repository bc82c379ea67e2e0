"""Jobs and groups on the command line, among two namespaces, and the commands that the output suggests."""

import json
import re
import shlex
import subprocess

import pytest

from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.members import ENCAMP, members

pytestmark = pytest.mark.root


def project(name, **scripts):
    """A job with one group for each script."""
    texts = [
        service(name, args=json.dumps(["-c", f"{script}; exec sleep 300"])).replace('"g"', f'"{group}"')
        for group, script in scripts.items()
    ]
    groups = [text[text.index("  group ") : text.rindex("}")] for text in texts]
    return f'job "{name}" {{\n{"".join(groups)}}}\n'


@pytest.fixture(scope="module")
def lead(tmp_path_factory):
    """A server whose user has a management token, and whose jobs are all outside of the default namespace."""
    with members(tmp_path_factory.mktemp("m"), 1) as (machine,):
        machine.set_up("init")
        for namespace in ("shop", "data"):
            machine.as_root("namespace", "apply", namespace)
        rules = 'namespace "shop" {\npolicy = "write"\ncapabilities = ["alloc-node-exec"]\n}'
        machine.as_root("acl", "policy", "apply", "shop", "-", stdin=rules)
        machine.as_root("acl", "role", "create", "-name", "members", "-policy", "shop")
        for name, rights in (("lead", ("-management",)), ("member", ("-role", "members"))):
            machine.run(*machine.as_root("cluster", "invite", name, *rights).split()[1:], "-name", name)
        shop = project("shop", web="seq -f 'web %g' 12", db="echo db ready")
        machine.run("job", "run", "-namespace", "shop", "-", stdin=shop)
        bar = r"printf '\033]0;TITLE\007\033[2J\033[31mred\n'; printf '\r4/100\r5/100' >&2"
        machine.run("job", "run", "-namespace", "data", "-", stdin=project("worker", g=bar))
        yield machine


def texts(output):
    return [line.partition(" ")[2] for line in output.splitlines()]


def test_logs_and_exec_take_a_job_or_a_group(lead):
    def member(*words, **more):
        return lead.run("-context", "member", *words, **more)

    assert {"web 1", "db ready"} <= set(texts(member("logs", "shop")))
    assert texts(member("logs", "shop/db")) == ["db ready"]
    assert texts(member("logs", "--tail", "2", "shop/web")) == ["web 11", "web 12"]
    assert texts(member("job", "logs", "-tail", "shop/web"))[0] == "web 3"
    group = ("sh", "-c", "echo $NOMAD_GROUP_NAME")
    assert member("exec", "-it", "shop/db", "--", *group) == "db\n"
    assert "choose one of shop/web, shop/db" in member("exec", "shop", *group, code=1)
    assert member("exec", "-job", "shop", *group) in ("web\n", "db\n")


def test_a_hint_names_only_namespaces_in_which_the_token_has_rights(lead):
    assert "`worker` is in the namespace data" in lead.run("job", "why", "worker", code=1)
    for words in (("cp", "worker/g:local", "."), ("forward", "worker", "0:80")):
        assert lead.run(*words, code=1).count("`worker` is in the namespace data") == 1
    assert "with its job: shop/db" in lead.run("job", "logs", "-namespace", "shop", "db", code=1)
    assert "There are jobs in data, shop" in lead.run("job", "status", code=None)
    alloc = json.loads(lead.run("job", "allocs", "-json", "worker@data"))[0]["ID"][:8]
    assert "is in the namespace data" in lead.run("alloc", "logs", alloc, code=1)
    lead.run("var", "put", "-namespace", "data", "app/db", "a=`encamp job why x`")
    assert "`app/db` is in the namespace data" in lead.run("var", "get", "app/db", code=1)
    assert "`encamp job why x`" in lead.run("var", "get", "-namespace", "data", "-out", "hcl", "app/db")
    lead.run("volume", "create", "-namespace", "data", "-", stdin='name = "files"')
    assert "`files` is in the namespace data" in lead.run("volume", "backup", "files", code=1)
    for words in (("why", "worker"), ("logs", alloc), ("why", "-namespace", "*", "worker")):
        output = lead.run("-context", "member", *words, code=1)
        assert "data" not in output and "default" not in output
    refusal = lead.run("-context", "member", "-namespace", "default", "job", "status", code=1)
    assert "You have rights in the namespace shop" in refusal


def test_listed_names_and_suggested_commands_work_when_they_are_pasted(lead):
    crashing = service("broken", args='["-c", "exit 1"]', group="restart {\nattempts = 0\n}", type_="batch")
    said = lead.run("job", "run", "-namespace", "data", "-wait", "-", stdin=crashing, code=1)
    said += lead.run("job", "why", "broken@data") + lead.run("job", "status", "-namespace", "data", "broken")
    said += wait_for("the alert", lambda: "broken" in (text := lead.run("alerts", code=None)) and text)
    suggestions = set(re.findall(r"`encamp ([^`]+)`", said))
    assert len(suggestions) >= 3
    for suggestion in suggestions:
        lead.run(*shlex.split(suggestion))
    names = [line.split()[0] for line in lead.run("job", "status", "-namespace", "*").splitlines()[1:]]
    assert {"shop@shop", "worker@data"} <= set(names)
    for name in names:
        lead.run("job", "status", name)


def test_a_terminal_gets_colours_and_progress_bars_but_no_other_escape(lead):
    command = shlex.join([*ENCAMP, "job", "logs", "-no-color", "-f", "worker@data"])
    words = [*lead.net.at(lead.ip), "script", "-qfc", command, "/dev/null"]
    with subprocess.Popen(words, env=lead.env, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as terminal:
        try:
            output = b""
            while b"5/100" not in output or b"red" not in output:
                output += terminal.stdout.readline() or pytest.fail(repr(output))
        finally:
            terminal.kill()
    assert b"/t \x1b[31mred\x1b[0m" in output and b"/t 4/100" in output
    assert b"TITLE" not in output and b"[2J" not in output
