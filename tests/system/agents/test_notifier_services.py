"""What services get from the real helper process.

A proxy on the loopback interface plays every https host itself, and forwards nothing.
"""

import base64
import json
import os
import ssl
import subprocess
import time
from email.utils import formatdate
from typing import Any, NamedTuple

import pytest

from daemon.model.monitoring.alert import TEST_ID
from daemon.notify.outcome import Fate
from daemon.server.controllers.alerts import sender
from daemon.server.controllers.ingress.certificates import ask_acme
from tests.support import smtp
from tests.support.webkit import Answer, Handler, Web, serving

OK = Answer(b'{"ok": true, "requestId": "1", "errcode": 0, "code": 0}')
HOOK = "https://hook.test/hush"
JSON_SERVICE = "jsons://hook.test/hush"
DISCORD = "https://discord.com/api/webhooks/123456/hush"
FLOW = "workflows/abc123/triggers/manual/paths/invoke?api-version=1&sp=%2Ftriggers%2Fmanual%2Frun&sv=1.0&sig=hush"
TEAMS = f"https://prod-1.westus.logic.azure.com:443/{FLOW}"
PAGERDUTY = "pagerduty://hush@hush"
KEY = "0123456789abcdef0123456789abcdef01234567"


class Authority:
    """A CA without a key usage extension."""

    def __init__(self, folder):
        self.folder = folder
        self.file = folder / "ca.pem"
        self._openssl("ecparam -genkey -name prime256v1 -noout -out ca.key")
        self._openssl("ecparam -genkey -name prime256v1 -noout -out host.key")
        self._openssl("req -x509 -key ca.key -subj /CN=ours -out ca.pem")
        self._openssl("rehash .")

    def _openssl(self, words):
        subprocess.run(["openssl", *words.split()], cwd=self.folder, check=True, capture_output=True)

    def context(self, name):
        if not (self.folder / name).exists():
            signed = "req -x509 -CA ca.pem -CAkey ca.key -key host.key -subj /CN=host"
            self._openssl(
                f"{signed} -addext subjectAltName={name} -addext basicConstraints=CA:FALSE -out {name}"
            )
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.folder / name, self.folder / "host.key")
        return context


class Request(NamedTuple):
    path: str
    headers: Any
    text: str

    @property
    def body(self):
        return json.loads(self.text)


class Host(Handler):
    def do_CONNECT(self):
        self.send_response(200)
        self.end_headers()
        context = self.server.authority.context(f"DNS:{self.path.partition(':')[0]}")
        with context.wrap_socket(self.connection, server_side=True) as inner:
            Host(inner, self.client_address, self.server)

    def do_GET(self):
        text = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        request = Request(self.path, self.headers, text)
        self.server.got.append(request)
        answer = self.server.respond(request)
        if answer is None:
            self.server.over.wait()
            return
        self.server.pages[self.path.partition("?")[0]] = answer
        super().do_GET()

    do_POST = do_PUT = do_HEAD = do_GET


@pytest.fixture(scope="module")
def authority(tmp_path_factory):
    return Authority(tmp_path_factory.mktemp("authority"))


@pytest.fixture(autouse=True)
def web(authority, monkeypatch):
    """`respond` returns the answer to a request, or None to hang."""
    web = Web({}, handler=Host)
    web.authority = authority
    web.got = []
    web.respond = lambda request: OK
    for name in list(os.environ):
        if name.upper().endswith(("_PROXY", "_CA_BUNDLE")):
            monkeypatch.delenv(name)
    monkeypatch.setenv("https_proxy", web.url)
    monkeypatch.setenv("http_proxy", web.url)
    monkeypatch.setenv("SSL_CERT_FILE", str(authority.file))
    with serving(web):
        yield web


class Mailboxes:
    def __init__(self):
        self.got = []

    def take(self, recipients, content):
        self.got += recipients
        return smtp.OK


@pytest.fixture
def mail(authority):
    boxes = Mailboxes()
    server = smtp.MailServer(boxes.take, authority.context("IP:127.0.0.1"))
    server.refusals = {"gone@a.test": "550 no such mailbox", "busy@a.test": "451 try again later"}
    boxes.url = f"mailtos://127.0.0.1:{server.port}?from=encamp@a.test"
    with server.serving():
        yield boxes


def alert(id_, status="firing", severity="critical", cause=""):
    texts = {"summary": f"{id_} has failed", "details": [], "url": "", "since": "today"}
    return {"id": id_, "status": status, "severity": severity, "cause": cause} | texts


async def send(url, *alerts, region="global", **more):
    payload = {"title": "title", "text": "the text", "counts": {}, "region": region, "alerts": alerts}
    return await sender.send({"url": url, "payload": payload | {"dropped": 0}} | more)


@pytest.mark.parametrize("url", ["ntfys://hook.test/one/two?mode=private", "tgram://123456789:hush/11/22"])
@pytest.mark.parametrize(
    ("statuses", "expected"),
    [
        ((200, 403), Fate.PARTIAL),
        ((400, 200), Fate.PARTIAL),
        ((400, 503), Fate.RETRIED),
        ((400, 400), Fate.REJECTED),
    ],
)
async def test_a_message_is_retried_only_if_no_target_has_it(web, url, statuses, expected):
    web.respond = lambda request: OK._replace(status=statuses[len(web.got) - 1])
    assert (await send(url)).fate == expected
    assert len(web.got) == 2


async def test_a_target_that_hangs_does_not_repeat_the_message_for_the_others(web, monkeypatch):
    monkeypatch.setattr(sender, "DEADLINE_S", 3)
    web.respond = lambda request: OK if len(web.got) == 1 else None
    outcome = await send("ntfys://hook.test/one/two?mode=private&rto=600")
    assert outcome.problem == "a message was delivered only in part: no response within 3 s"


@pytest.mark.parametrize(
    ("recipients", "expected"),
    [
        ("to=ops@a.test,gone@a.test", Fate.PARTIAL),
        ("to=ops@a.test&cc=busy@a.test", Fate.PARTIAL),
        ("to=gone@a.test,busy@a.test", Fate.RETRIED),
        ("to=gone@a.test", Fate.REJECTED),
    ],
)
async def test_a_mail_is_retried_only_if_no_recipient_has_it(mail, recipients, expected):
    assert (await send(f"{mail.url}&{recipients}")).fate == expected
    assert mail.got == (["ops@a.test"] if expected == Fate.PARTIAL else [])


@pytest.mark.parametrize(
    ("url", "key", "critical", "warning", "closed"),
    [
        (PAGERDUTY, "dedup_key", '"critical"', '"warning"', '"resolve"'),
        ("opsgenie://hush/@ann/@bob", "alias", '"P1"', '"P3"', "/close?identifierType=alias"),
        ("opsgenie://hush?priority=2", "alias", '"P2"', '"P2"', "/close?identifierType=alias"),
        ("jira://hush", "alias", '"P1"', '"P3"', "/close?identifierType=alias"),
        ("victorops://route@hush", "entity_id", "CRITICAL", "WARNING", "RECOVERY"),
        ("splunk://route@hush?action=critical", "entity_id", "CRITICAL", "CRITICAL", "RECOVERY"),
        (
            "https://alert.victorops.com/integrations/generic/20131114/alert/hush/route",
            "entity_id",
            "CRITICAL",
            "WARNING",
            "RECOVERY",
        ),
        ("pagertree://int_hushhush", "id", '"critical"', '"medium"', '"resolve"'),
        ("signl4://hush", "X-S4-ExternalID", "", "", '"resolved"'),
        (f"firehydrant://{KEY}", "idempotency_key", "ERROR", "WARN", "CLOSED"),
        ("goalerts://hook.test/0b6c1f0e-7a55-4c1b-9d0a-3f2e8c6d4b19", "dedup", "", "", '"close"'),
        (f"ilert://{KEY}", "alertKey", "HIGH", "LOW", "RESOLVE"),
        (f"incidentio://{KEY[:26]}/{KEY}", "deduplication_key", "", "", '"resolved"'),
        ("opsimates://hush@hook.test", "id", '"critical"', '"warning"', '"resolved"'),
        (f"squadcast://{KEY}", "event_id", '"P1"', '"P3"', '"resolve"'),
    ],
)
async def test_each_alert_has_an_incident_that_its_recovery_closes(web, url, key, critical, warning, closed):
    assert (await send(url, alert("web"), unlisted=[alert("db", severity="warning")])).problem == ""
    assert (await send(url, alert("web", "resolved"))).problem == ""
    of_web, of_db, recovery = (each for each in web.got if "/priority" not in each.path)
    assert "web has failed" in of_web.text and critical in of_web.text
    assert "db has failed" in of_db.text and warning in of_db.text
    assert closed not in str(of_web) + str(of_db) and closed in str(recovery)
    assert of_web.body[key] in str(recovery) and of_db.body[key] not in str(recovery)


async def test_a_warning_that_becomes_critical_stays_one_incident(web):
    await send("opsgenie://hush", alert("web", severity="warning"))
    await send("opsgenie://hush", alert("web"))
    first, second, raised = web.got
    assert first.body["alias"] == second.body["alias"]
    assert f"/{first.body['alias']}/priority" in raised.path and raised.body == {"priority": "P1"}


async def test_effects_update_the_incident_of_their_cause(web):
    driver = alert("driver", severity="warning")
    await send(PAGERDUTY, driver, alert("web", cause="driver"))
    await send(
        PAGERDUTY,
        alert("db", severity="warning", cause="driver"),
        related=[driver, alert("web", cause="driver")],
    )
    await send(PAGERDUTY, alert("driver", "resolved"), alert("web", "resolved", cause="driver"))
    opened, updated, closed = web.got
    assert opened.body["dedup_key"] == updated.body["dedup_key"] == closed.body["dedup_key"]
    assert opened.body["payload"]["severity"] == updated.body["payload"]["severity"] == "critical"
    assert "web has failed" in opened.text
    assert "db has failed" in updated.text
    assert closed.body["event_action"] == "resolve"


async def test_regions_and_clusters_have_their_own_incidents(web):
    await send(PAGERDUTY, alert("web"))
    await send(PAGERDUTY, alert("web"), region="west")
    await send(f"{PAGERDUTY}?dedup=staging", alert("web"))
    assert len({each.body["dedup_key"] for each in web.got}) == 3


async def test_the_incident_of_a_test_is_closed_and_that_of_an_event_is_not(web):
    await send(PAGERDUTY, alert("oom", "event"), alert(TEST_ID, "event"))
    assert [each.body["event_action"] for each in web.got] == ["trigger", "trigger", "resolve"]
    assert web.got[1].body["dedup_key"] == web.got[2].body["dedup_key"]


@pytest.mark.parametrize("fault", [Answer(status=429), None], ids=["limit", "hang"])
async def test_a_retry_continues_with_the_page_that_failed(web, monkeypatch, fault):
    monkeypatch.setattr(sender, "DEADLINE_S", 3)
    alerts = [alert(name) for name in "abc"]
    web.respond = lambda request: fault if len(web.got) == 2 else OK
    outcome = await send(PAGERDUTY, *alerts)
    assert outcome.fate == Fate.RETRIED
    assert (await send(PAGERDUTY, *alerts, paged=outcome.paged)).problem == ""
    assert [each.body["payload"]["summary"][0] for each in web.got] == list("abbc")
    assert web.got[1].body == web.got[2].body


async def test_a_rejected_page_is_named_and_holds_up_no_other(web):
    web.respond = lambda request: Answer(status=400) if "odd has" in request.text else OK
    outcome = await send(PAGERDUTY, alert("odd"), alert("web"))
    assert outcome.problem.startswith("a message was delivered only in part: for odd,") and len(web.got) == 2
    assert (await send(PAGERDUTY, alert("odd"))).fate == Fate.REJECTED


async def test_a_retry_remembers_a_rejected_page_with_the_words_of_the_service(web):
    answers = [Answer(b"no such team", 400), Answer(status=503), OK]
    web.respond = lambda request: answers[len(web.got) - 1]
    first = await send(PAGERDUTY, alert("odd"), alert("web"))
    second = await send(PAGERDUTY, alert("odd"), alert("web"), paged=first.paged)
    summary = "a message was delivered only in part: for odd, the receiver responded with status 400"
    assert second.summary == summary
    assert second.problem == f"{summary}, saying: no such team"


@pytest.mark.parametrize(
    ("url", "in_path", "field"),
    [
        (DISCORD, "/api/webhooks/123456/hush", "content"),
        (f"{DISCORD}?template=no-such-file&key=%26template%3Dno-such-file", "/hush", "content"),
        ("https://ptb.discord.com/api/v10/webhooks/123456/hush?thread_id=7", "thread_id=7", "embeds"),
        (TEAMS, FLOW, "attachments"),
        (
            f"https://a.b.environment.api.powerplatform.com:443/powerautomate/automations/direct/{FLOW}",
            f"/direct/{FLOW}",
            "attachments",
        ),
        ("https://chat.googleapis.com/v1/spaces/AAA/messages?key=k&token=hush%3D", "token=hush%3D", "text"),
        ("https://ntfy.sh/hush", "/", "topic"),
        (f"https://open.larksuite.com/open-apis/bot/v2/hook/{KEY}", KEY, "msg_type"),
        ("https://qyapi.weixin.qq.com/cgi-bin/webhook/send?key=hush", "key=hush", "msgtype"),
    ],
)
async def test_a_service_that_cannot_read_the_json_gets_its_own_format(web, url, in_path, field):
    assert (await send(url)).problem == ""
    [request] = web.got
    assert in_path in request.path and "the text" in request.text
    assert field in request.body and "alerts" not in request.body


@pytest.mark.parametrize(
    "url",
    [
        "https://hooks.slack.com/services/T1/B2/hush",
        f"{DISCORD}/slack",
        "https://discord.com.hook.test/api/webhooks/123456/hush",
        "https://ntfy.sh/hush?template=yes",
        TEAMS,
    ],
)
async def test_other_urls_get_the_signed_json(web, url):
    assert (await send(url, secret="hush")).problem == ""
    [request] = web.got
    assert "alerts" in request.body and request.headers["X-Encamp-Signature"]


@pytest.mark.parametrize("scheme", ["https", "jsons"])
async def test_the_reason_of_a_refusal_is_short_and_has_no_secret(web, scheme):
    def echo(request):
        text = f"no card\x1b\n{request.path} {request.headers['Authorization']} %2Fhush_path hush_key"
        return Answer(text.encode() + b" more" * 9999, 400)

    web.respond = echo
    problem = (await send(f"{scheme}://me:password@hook.test/hush_path?t=hush", secret="hush_key")).problem
    assert problem.startswith(
        "a message was rejected: the receiver responded with status 400, saying: no card"
    )
    assert len(problem) < 300 and problem.isprintable()
    assert "hush" not in problem and web.got[0].headers["Authorization"].split()[1][:8] not in problem


@pytest.mark.parametrize("url", [HOOK, JSON_SERVICE, PAGERDUTY])
async def test_retry_after_is_passed_on(web, url):
    web.respond = lambda request: Answer(b"", 429, {"Retry-After": "300"})
    assert (await send(url, alert("web"))).retry_after_s == 300
    web.respond = lambda request: Answer(
        b"", 503, {"Retry-After": formatdate(time.time() + 600, usegmt=True)}
    )
    assert 560 < (await send(url, alert("web"))).retry_after_s <= 600


@pytest.mark.parametrize("place", ["file", "machine", "nowhere"])
async def test_every_client_trusts_the_same_authorities(web, mail, authority, monkeypatch, place):
    if place != "file":
        monkeypatch.delenv("SSL_CERT_FILE")
    if place == "machine":
        monkeypatch.setenv("SSL_CERT_DIR", str(authority.folder))
    problems = [(await send(url)).problem for url in (HOOK, JSON_SERVICE, f"{mail.url}&to=ops@a.test")]
    problems.append((await sender.send({"url": HOOK})).problem)
    problems.append(await acme_problem(web))
    if place == "nowhere":
        assert all("certificate verify failed" in each for each in problems), problems
        assert not web.got and not mail.got
    else:
        assert problems == [""] * 5
        assert len(web.got) == 4 and mail.got


async def acme_problem(web, ca=""):
    web.respond = lambda request: Answer(b'{"meta": {"termsOfService": "ours"}}')
    key = (web.authority.folder / "host.key").read_text()
    result = await ask_acme({"step": "terms", "directory": HOOK, "ca": ca, "account_key": key})
    return result.get("problem", "")


async def test_the_ca_of_an_acme_account_replaces_the_others(web, authority, tmp_path, monkeypatch):
    assert "certificate verify failed" in await acme_problem(web, Authority(tmp_path).file.read_text())
    monkeypatch.delenv("SSL_CERT_FILE")
    assert await acme_problem(web, authority.file.read_text()) == ""


async def test_the_certificate_of_another_host_is_refused(web, authority, monkeypatch):
    other = authority.context("DNS:other.test")
    monkeypatch.setattr(authority, "context", lambda name: other)
    for url in (HOOK, JSON_SERVICE):
        assert "mismatch" in (await send(url)).problem
    assert (await send(f"{JSON_SERVICE}?verify=no")).problem == ""


#: the clock of the helper's server cannot be faked, so this import really takes longer than the deadline.
SLOW_IMPORT = """
import sys, time

def compute(event, arguments):
    if event == "import" and arguments[0] == "apprise":
        end = time.monotonic() + 3.5
        while time.monotonic() < end:
            pass

sys.addaudithook(compute)
"""


async def test_a_slow_start_takes_none_of_the_receivers_time(mail, tmp_path, monkeypatch):
    (tmp_path / "sitecustomize.py").write_text(SLOW_IMPORT)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setattr(sender, "DEADLINE_S", 3)
    url = f"{mail.url}&to=ops@a.test"
    assert (await sender.send({"url": url})).problem == ""
    assert (await send(url)).problem == ""
    assert mail.got == ["ops@a.test"]


@pytest.mark.parametrize(
    ("body", "problem"),
    [(b"OK", ""), (b"", ""), (b"OK (not found)", "not know this check"), (b"OK (rate limited)", "too many")],
)
async def test_a_heartbeat_that_the_service_ignores_is_a_failure(web, body, problem):
    web.respond = lambda request: Answer(body)
    outcome = await sender.send({"url": HOOK})
    assert problem in outcome.problem and bool(outcome.problem) is bool(problem)


@pytest.mark.parametrize(
    ("has_ari", "expected"),
    # RFC 9773 encodes this key identifier and serial number so
    [(True, ["aYhba4dGQEHhs3uEe6CuLN4ByNQ.AIdlQyE", None]), (False, [None])],
)
async def test_a_renewal_names_the_old_certificate_and_does_without_if_that_is_refused(
    web, authority, has_ari, expected
):
    issuer = "authorityKeyIdentifier=DER:3016801469885B6B87464041E1B37B847BA0AE2CDE01C8D4"
    authority._openssl(
        f"req -x509 -key host.key -subj /CN=old -set_serial 0x87654321 -addext {issuer} -out old"
    )
    routes = ["newNonce", "newAccount", "newOrder", *(["renewalInfo"] if has_ari else [])]
    directory = {route: f"https://hook.test/{route}" for route in routes}
    headers = {
        "Replay-Nonce": "bm9uY2U",
        "Location": "https://hook.test/1",
        "Content-Type": "application/json",
    }
    replaced = []

    def respond(request):
        if request.path != "/newOrder":
            return Answer(json.dumps(directory).encode(), headers=headers)
        replaced.append(json.loads(base64.urlsafe_b64decode(request.body["payload"] + "==")).get("replaces"))
        refusal = {"type": "urn:ietf:params:acme:error:malformed", "detail": "not this one"}
        return Answer(json.dumps(refusal).encode(), 409 if replaced[-1] else 400, headers)

    web.respond = respond
    key, old = ((authority.folder / name).read_text() for name in ("host.key", "old"))
    order = {"step": "order", "directory": HOOK, "ca": "", "email": "a@a.test", "host": "a.test"}
    result = await ask_acme(order | {"account_key": key, "key": key, "replaces": old})
    assert "not this one" in result["problem"]
    assert replaced == expected
