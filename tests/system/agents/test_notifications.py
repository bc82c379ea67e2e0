"""Real agents notify a real webhook receiver and an SMTP server, both on the loopback interface."""

import email
import email.policy
import hmac
import json
import socket

import psutil
import pytest

from daemon.server.controllers.alerts import sender
from tests.support.harness import wait_for, with_word
from tests.support.loopback import logs, loopback_cluster
from tests.support.smtp import OK, MailServer
from tests.support.webkit import Answer, Handler, Web, serving

JOB = """job "web" {
  group "app" {
    restart { attempts = 0 }
    update { min_healthy_time = "1s" }
    task "server" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args    = ["-c", "%s"]
      }
    }
  }
}
"""


class Posts(Handler):
    do_POST = Handler.do_GET


class Receivers:
    def __init__(self):
        self.hooks, self.mails, self.is_down = [], [], False
        pages = {"/hush": self.hook, "/beat": b"", "/moved": Answer(b"", 302, {"Location": "/beat"})}
        self.web = Web(pages, handler=Posts)
        self.smtp = MailServer(self.mail)

    def hook(self, request):
        body = request.rfile.read(int(request.headers["Content-Length"]))
        signed = hmac.new(b"hush", request.headers["X-Encamp-Timestamp"].encode() + b"." + body, "sha256")
        if request.headers["X-Encamp-Signature"] != f"sha256={signed.hexdigest()}":
            return Answer(status=401)
        if self.is_down:
            return Answer(status=503)
        self.hooks.append(json.loads(body))
        return b""

    def mail(self, recipients, content):
        if "gone@example.com" in recipients:
            return "550 no such mailbox"
        if self.is_down:
            return "451 try again later"
        self.mails.append(email.message_from_bytes(content, policy=email.policy.default))
        return OK

    def write(self, folder, secret="hush"):
        """Write the files of two notifiers."""
        folder.mkdir(exist_ok=True)
        for name, keys in {
            "hook": f'url = "{self.web.url}/hush"\nsecret = "{secret}"\nheartbeat_url = "{self.web.url}/beat"',
            "mail": f'url = "mailto://127.0.0.1:{self.smtp.port}?from=encamp@example.com&to=hush@example.com"',
        }.items():
            text = f'name = "{name}"\n{keys}\nafter = "2s"\nevents = ["job"]\n'
            (folder / f"{name}.notifier.hcl").write_text(text)
        return str(folder)


@pytest.fixture
def receivers():
    both = Receivers()
    with both.smtp.serving(), serving(both.web):
        yield both


def test_the_commands(dev_agent, receivers, tmp_path):
    run, folder = dev_agent.run, receivers.write(tmp_path / "ops", secret="wrong")
    assert "nobody is notified" in run("cluster", "status", check=False).stdout
    run("job", "run", "-detach", dev_agent.job(JOB.replace("{", '{\ndatacenters = ["none"]', 1)))
    wait_for("an alert without a notifier", lambda: "job web is blocked" in run("alerts").stdout)
    assert "1 current alert" in run("alerts", "silence", "job").stdout
    assert dev_agent.json("alerts", "-json")["Silences"][0]["Pattern"] == "job"
    run("alerts", "unsilence", "job")
    for *selector, count in ("-job", "web", 1), ("-namespace", "default", 1), ("-node", "web", 0):
        assert f"{count} current alert" in run("alerts", "silence", *selector).stdout
        run("alerts", "unsilence", *selector)
    assert "1 critical alert" in run("cluster", "status", check=False).stdout
    assert "no lost node" in run("alerts", "dismiss", "*", check=False).stderr
    run("apply", "-yes", folder)
    assert "status 401" in run("notifier", "test", "hook", check=False).stderr
    assert (
        "Apprise cannot"
        in run("notifier", "apply", "-", stdin='name = "x"\nurl = "typo://hush"', check=False).stderr
    )
    wait_for(
        "the finding", lambda: "notifier hook is failing" in run("cluster", "status", check=False).stdout
    )

    plan = run("apply", "-yes", receivers.write(tmp_path / "ops")).stdout
    assert "secret changes" in plan and "url changes" not in plan and '"mail"' not in plan
    wait_for("both messages", lambda: receivers.hooks and receivers.mails)
    assert (
        receivers.hooks[0]["title"]
        == receivers.mails[0]["Subject"]
        == "[encamp] job web is blocked: 0 of 1 instance available"
    )
    assert "/beat" in receivers.web.paths
    assert (
        "hush"
        not in plan
        + run("notifier", "list").stdout
        + run("notifier", "list", "-json").stdout
        + dev_agent.tail()
    )
    run("notifier", "delete", "mail")
    assert [each["Name"] for each in dev_agent.json("notifier", "list", "-json")] == ["hook"]


def test_an_agent_that_keeps_being_killed_is_reported_even_while_it_is_down(durable_agent):
    for _ in range(3):
        durable_agent.kill()
        durable_agent.start()
    assert "keeps restarting: it was killed" in durable_agent.run("alerts").stdout
    durable_agent.kill()
    status = durable_agent.run("cluster", "status", check=False)
    assert status.returncode == 2
    assert "the agent of this machine keeps restarting: it was killed" in status.stdout


async def test_a_redirect_is_a_failure_and_a_helper_that_hangs_is_killed(receivers, monkeypatch):
    assert "302" in (await sender.send({"url": receivers.web.url.replace("//", "//a:b@") + "/moved"})).problem
    assert receivers.web.asked[0][1]["Authorization"] == "Basic YTpi"
    monkeypatch.setattr(sender, "DEADLINE_S", 1)
    with socket.create_server(("127.0.0.1", 0)) as mute:
        outcome = await sender.send({"url": f"http://127.0.0.1:{mute.getsockname()[1]}"})
    assert outcome.problem == "no response within 1 s"
    assert not with_word("daemon.notify", psutil.Process().children())


async def test_an_error_of_mail_has_its_cause_and_says_whether_to_retry(receivers):
    async def error(to):
        url = f"mailto://127.0.0.1:{receivers.smtp.port}?from=encamp@example.com&to={to}@example.com"
        payload = {"counts": {}, "text": "text", "title": "title"}
        return (await sender.send({"url": url, "payload": payload})).problem

    receivers.is_down = True
    final, passing = await error("gone"), await error("ops")
    assert final.startswith("a message was rejected: ") and "no such mailbox" in final
    assert not passing.startswith("a message was rejected: ") and "try again later" in passing


@pytest.mark.long
def test_a_failure_and_its_recovery_across_an_outage_and_a_failover(receivers, tmp_path):
    with loopback_cluster(tmp_path, nodes=1) as cluster:

        def until(what, condition):
            return wait_for(what, condition, 120, lambda: logs(cluster))

        def run(script):
            (tmp_path / "web.hcl").write_text(JOB % script)
            cluster.run("job", "run", "-detach", str(tmp_path / "web.hcl"), server=other).check_returncode()

        def queues():
            rows = cluster.read("notifier", "list", "-json", server=other) or ()
            return [(each["Queued"], bool(each["Problem"])) for each in rows]

        def members():
            return cluster.read("server", "members", "-json") or ()

        until("three voters", lambda: sum(each["Voter"] for each in members()) == 3)
        cluster.run("apply", "-yes", receivers.write(tmp_path / "ops")).check_returncode()
        receivers.is_down, other = True, "server1"
        run("echo private >&2; exit 3")
        until("both to fail", lambda: queues() == [(1, True)] * 2)
        leader = until("the leader", lambda: [each["Name"] for each in members() if each["Leader"]])[0]
        other = next(name for name in cluster.servers if name != leader)
        cluster.servers[leader].kill()
        receivers.is_down = False
        until("both deliveries", lambda: queues() == [(0, False)] * 2)
        run("exec sleep 600")
        until("the recovery", lambda: min(len(receivers.hooks), len(receivers.mails)) > 1)
        assert f"server {leader} is down" in cluster.run("alerts", server=other).stdout
        assert "hush" not in logs(cluster)
    summary = "job web has failed: 0 of 1 instance available"
    titles = [f"[encamp] {summary}", f"[encamp] Resolved: {summary}"]
    assert (
        [each["title"] for each in receivers.hooks] == [each["Subject"] for each in receivers.mails] == titles
    )
    assert "Exit Code: 3" in receivers.hooks[0]["text"] and "private" not in str(receivers.hooks)
