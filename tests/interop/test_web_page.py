"""The web page in headless Chromium, against a real agent."""

import base64
import json
import re
from functools import partial
from urllib.parse import quote

import pytest

from contrib.cluster.local import LocalCluster
from tests.support.agent_fixtures import BOTH_ROLES
from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.support.webkit import Web, serving

pytestmark = pytest.mark.long
with_acls = pytest.mark.parametrize("agent", ["acl"], indirect=True)

MARKUP = "<img src=x onerror=alert(1)><b id=planted>"
TEAM = """
namespace "shop" {
  policy = "write"
  variables {
    path "*" { capabilities = ["list", "read", "write", "destroy"] }
  }
}
node { policy = "write" }
"""
WORKS, FAILS = "echo serving; exec sleep 600", "echo no database at db-2 >&2; exit 1"


def job(name, script=WORKS, *, top="", group="", group_name="app"):
    return f"""job "{name}" {{
  {top}
  group "{group_name}" {{
    {group}
    update {{
      canary           = 1
      min_healthy_time = "500ms"
    }}
    task "server" {{
      driver = "raw_exec"
      config {{
        command = "/bin/sh"
        args    = ["-c", "{script}"]
      }}
    }}
  }}
}}
"""


def admin(agent, *words, stdin=None):
    at = 3 if words[0] == "acl" else 1 if words[0] == "ui" else 2
    token = ("-token", agent.token) if agent.token else ()
    return agent.run(*words[:at], *token, *words[at:], stdin=stdin).stdout


def open_cluster(tmp_path, nodes):
    cluster = LocalCluster(tmp_path / "cluster", nodes=nodes)
    cluster.write()
    cluster.write = lambda: None
    for member in cluster.members.values():
        with (member.place / "agent.hcl").open("a") as config:
            config.write('\nhttp {\n access = "open"\n}\n')
    return cluster


def team_token(agent, rules=TEAM):
    admin(agent, "namespace", "apply", "shop")
    admin(agent, "acl", "policy", "apply", "team", agent.job(rules, "team.hcl"))
    return json.loads(admin(agent, "acl", "token", "create", "-name", "ada", "-policy", "team", "-json"))[
        "SecretID"
    ]


def shows(page, text, where="main"):
    page.expect(page.locator(where).first).to_contain_text(text)


def wait_for_view(page):
    """The previous view stays until the next has loaded, and may have a link or button of the same name."""
    page.locator("body:not(.loading)").wait_for()


def press(page, name):
    wait_for_view(page)
    page.get_by_role("button", name=name, exact=True).first.click()


def follow(page, name):
    wait_for_view(page)
    page.get_by_role("link", name=name, exact=True).first.click()


def open_tab(page, name):
    wait_for_view(page)
    page.get_by_label("Views").get_by_role("link", name=name, exact=True).click()


def confirm(page, name, fill=None):
    press(page, name)
    dialog = page.get_by_role("dialog")
    if fill is not None:
        dialog.locator("input").fill(fill)
    dialog.get_by_role("button", name=name, exact=True).click()
    page.expect(dialog).to_have_count(0)


def test_alerts_are_listed_and_silenced(agent, page):
    with serving(Web({})) as web:
        admin(agent, "notifier", "apply", "-", stdin=f'name = "ops"\nurl = "{web.url}"\nafter = "0s"')
        admin(agent, "job", "run", "-detach", agent.job(job("cart", top='datacenters = ["none"]')))
        page.goto(f"http://{agent.http}/ui/alerts")
        shows(page, "notifier ops is failing")
        shows(page, "job cart is blocked")
        confirm(page, "Silence")
        shows(page, "silenced")
        confirm(page, "End")
        page.expect(page.locator("main")).not_to_contain_text("silenced")
        press(page, "Test")
        page.get_by_role("dialog").get_by_role("button", name="Test").click()
        shows(page, "status 501", "dialog")


@with_acls
def test_a_team_member_finds_and_fixes_a_failing_job(agent, page):
    token = team_token(agent)
    admin(agent, "job", "run", "-detach", agent.job(job("payroll")))
    admin(agent, "job", "run", "-namespace", "shop", agent.job(job("cart", "exec sleep 600")))
    admin(agent, "job", "run", "-namespace", "shop", "-detach", agent.job(job("cart", FAILS)))

    page.goto(f"http://{agent.http}/")
    page.get_by_label("Token").fill("00000000-0000-4000-8000-000000000000")
    press(page, "Sign in")
    page.expect(page.get_by_role("alert")).to_be_visible()
    page.get_by_label("Token").fill(token)
    press(page, "Sign in")
    shows(page, "Recent events")
    assert "payroll" not in page.content()

    follow(page, "cart")
    shows(page, "Exit Code: 1", ".why")
    open_tab(page, "Allocations")
    page.get_by_role("row").filter(has_text=re.compile("restarting|pending|failed")).get_by_role(
        "link"
    ).first.click()
    follow(page, "Logs")
    shows(page, "no database at db-2", ".log .stderr")
    assert re.fullmatch(r"\d\d:\d\d:\d\d\.\d{3}", page.locator(".log time").first.inner_text())
    press(page, "stdout")
    shows(page, "Nothing in stdout yet", ".log")

    follow(page, "cart")
    follow(page, "Edit")
    editor = page.get_by_label("Job file")
    fixed = editor.input_value().replace(FAILS, WORKS)
    editor.fill(fixed.replace("driver", "drivr"))
    press(page, "Plan")
    shows(page, "drivr", "[role=alert]")
    editor.fill(fixed)
    page.expect(page.get_by_role("button", name="Run")).to_have_count(0)
    press(page, "Plan")
    shows(page, WORKS, ".diff")
    press(page, "Run")
    shows(page, "ready for promotion", ".why")
    confirm(page, "Promote")
    shows(page, "healthy", ".heading")

    follow(page, "Nodes")
    page.locator("tbody a").first.click()
    shows(page, "Memory", ".gauges")
    shows(page, "peak", ".history")
    confirm(page, "Drain")
    page.expect(page.locator(".heading .badge")).to_have_text(re.compile("draining|ineligible"))
    assert json.loads(admin(agent, "node", "status", "-json"))[0]["SchedulingEligibility"] == "ineligible"

    page.goto(f"http://{agent.http}/ui/jobs/payroll@default")
    shows(page, "Not allowed", "h1")
    follow(page, "ada")
    press(page, "Sign out")
    shows(page, "Sign in", "h1")
    assert token not in page.evaluate("JSON.stringify(localStorage)")


def test_a_job_is_scaled_restarted_reverted_stopped_and_started(agent, page):
    agent.run("job", "run", agent.job(job("web")))
    page.goto(agent.run("ui", "-show-url", "web").stdout.strip())
    confirm(page, "Scale", "2")
    wait_for("two allocations", lambda: len(agent.running("web")) == 2)
    shows(page, "healthy", ".heading")
    confirm(page, "Restart")
    assert [each["TaskStates"]["server"]["Restarts"] for each in agent.running("web")] == [1, 1]
    assert agent.json("job", "why", "-json", "web")["Health"] == "healthy"
    follow(page, "Versions")
    shows(page, "Count: 1 → 2", ".diff")
    confirm(page, "Revert")
    wait_for("one allocation", lambda: len(agent.running("web")) == 1)
    shows(page, "Version2", ".facts")
    confirm(page, "Stop")
    wait_for("no allocation", lambda: not agent.running("web"))
    confirm(page, "Start")
    wait_for("an allocation", lambda: agent.running("web"))

    follow(page, "Edit")
    press(page, "Plan")
    shows(page, "can be placed")
    agent.run("job", "run", "-detach", agent.job(job("web", top="priority = 70")))
    press(page, "Run")
    shows(page, "index", "[role=alert]")


def test_a_restart_does_not_wait_for_a_sidecar_that_it_spares(agent, page):
    sidecar = """task "shipper" {
      driver = "raw_exec"
      lifecycle {
        hook    = "prestart"
        sidecar = true
      }
      config {
        command = "/bin/sleep"
        args    = ["600"]
      }
    }"""
    agent.run("job", "run", agent.job(job("web", group=f"count = 2\n{sidecar}")))
    page.goto(agent.run("ui", "-show-url", "web").stdout.strip())
    confirm(page, "Restart")
    states = [alloc["TaskStates"] for alloc in agent.running("web")]
    assert [(tasks["server"]["Restarts"], tasks["shipper"]["Restarts"]) for tasks in states] == [(1, 0)] * 2


def test_a_long_log_opens_at_its_end_and_stays_where_the_reader_has_scrolled(agent, page, tmp_path):
    script = f"seq 300; while :; do [ -e {tmp_path}/go ] && echo more; sleep 0.2; done"
    agent.run("job", "run", agent.job(job("web", script)))
    (alloc,) = agent.running("web")
    page.goto(f"http://{agent.http}/ui/allocations/{alloc['ID']}/logs")
    shows(page, "300", ".log")
    page.expect(page.locator(".log > div").last).to_be_in_viewport()
    (tmp_path / "go").touch()
    shows(page, "more", ".log")
    page.expect(page.locator(".log > div").last).to_be_in_viewport()
    page.locator(".log").press("Home")
    page.expect(page.locator(".log > div").first).to_be_in_viewport()
    count = page.locator(".log > div").count()
    page.expect(page.locator(".log > div").nth(count + 3)).to_be_attached()
    page.expect(page.locator(".log > div").first).to_be_in_viewport()


def test_a_job_is_dispatched_with_metadata_and_a_payload(agent, page):
    top = 'type = "batch"\n  parameterized {\n    meta_required = ["day"]\n    meta_optional = ["who"]\n  }'
    agent.run("job", "run", agent.job(re.sub(r"update \{.*?\}", "", job("report", top=top), flags=re.DOTALL)))
    page.goto(f"http://{agent.http}/ui/jobs/report@default")
    press(page, "Dispatch")
    page.get_by_label("day").fill("monday")
    page.get_by_label("Payload").fill("größe")
    page.get_by_role("dialog").get_by_role("button", name="Dispatch").click()
    page.get_by_role("link", name=re.compile("dispatch-")).click()
    name = quote(page.locator("h1").filter(has_text="dispatch-").inner_text(), safe="")
    child = page.request.get(f"http://{agent.http}/v1/job/{name}").json()
    assert (child["Meta"]["day"], base64.b64decode(child["Payload"]).decode()) == ("monday", "größe")


def test_a_failing_check_shows_in_the_list_of_services_and_at_the_instance(agent, page):
    service = 'network {\n port "http" {}\n}\nservice {\n name = "api"\n port = "http"\n provider = "nomad"\n'
    check = 'check {\n type = "tcp"\n interval = "1s"\n timeout = "1s"\n}\n}'
    agent.run("job", "run", "-detach", agent.job(job("web", group=service + check)))
    for path in ("services", "services/api@default", "jobs/web@default/services"):
        page.goto(f"http://{agent.http}/ui/{path}")
        shows(page, "failing", "tbody")


def test_markup_stays_text(agent, page):
    top = f'''meta {{ note = "{MARKUP}" }}
  ui {{
    description = "{MARKUP}"
    link {{
      label = "runbook"
      url   = "javascript:alert(1)"
    }}
  }}'''
    name = "<b>x&amp;"
    script = f"echo '{MARKUP}' | tee 'local/<i>'; exec sleep 600"
    agent.run("job", "run", agent.job(job(name, script, top=top, group_name=MARKUP)))
    agent.run("var", "put", "a/b", f"<i>={MARKUP}")
    agent.run("node", "meta", "apply", f"note={MARKUP}")
    (alloc,) = agent.running(name)

    def stays_text(text):
        shows(page, text)
        assert not page.locator("#planted, main img, a[href^=javascript]").count()

    page.goto(f"http://{agent.http}/ui/")
    follow(page, name)
    page.expect(page.locator("h1")).to_have_text(name)
    shows(page, MARKUP, ".card:has(h2:text-is('Meta'))")
    stays_text("javascript:alert(1)")
    follow(page, "Definition")
    stays_text(f'note = "{MARKUP}"')
    for path in ("allocations", f"clients/{alloc['NodeID']}", f"allocations/{alloc['ID']}"):
        page.goto(f"http://{agent.http}/ui/{path}")
        stays_text(MARKUP)
    follow(page, "Logs")
    shows(page, MARKUP, ".log")
    stays_text(MARKUP)
    for each in ("Files", "server/", "local/", "<i>"):
        follow(page, each)
    shows(page, MARKUP, ".log")
    with page.expect_download() as download:
        press(page, "Download")
    assert download.value.path().read_text() == f"{MARKUP}\n"
    follow(page, "Variables")
    follow(page, "a/b")
    shows(page, "<i>")
    assert "planted" not in page.content()
    press(page, "Show")
    stays_text(MARKUP)


@with_acls
def test_a_one_time_token_signs_in_once_and_rights_hide_buttons(agent, page):
    token = team_token(agent, 'namespace "shop" { policy = "read" }')
    admin(agent, "job", "run", "-namespace", "shop", agent.job(job("cart")))
    url = agent.run("ui", "-show-url", "-token", token, "-namespace", "shop", "cart").stdout.strip()
    assert token not in url
    page.goto(url)
    shows(page, "cart", "h1")
    assert "ott" not in page.url
    for name in ("Edit", "Stop", "Delete", "Restart", "Scale", "Shell", "Run once", "Logs"):
        page.expect(page.locator("main").get_by_text(name, exact=True)).to_have_count(0)
    for path in ("clients", "topology"):
        page.goto(f"http://{agent.http}/ui/{path}")
        shows(page, "Your token may not see this")
    page.evaluate("localStorage.clear()")
    page.goto(url)
    shows(page, "The login has failed")
    admin(agent, "acl", "policy", "apply", "anonymous", str(agent.directory / "team.hcl"))
    page.reload()
    shows(page, "cart", "h1")
    shows(page, "Sign in", "aside")


@with_acls
def test_a_tab_that_is_loading_keeps_the_token_of_a_login_in_another_tab(agent, page):
    token, held = team_token(agent), []
    page.route("**/v1/regions", lambda route: held.append(route), times=1)
    with page.expect_response("**/v1/acl/token/self"):
        page.goto(f"http://{agent.http}/ui/")
    wait_for("the request", lambda: page.evaluate("true") and held)
    page.evaluate("secret => localStorage.setItem('encamp.token', secret)", token)
    held[0].continue_()
    shows(page, "Recent events")


@with_acls
def test_variables_are_created_changed_and_deleted(agent, page):
    page.goto(agent.run("ui", "-show-url", "-token", team_token(agent)).stdout.strip())
    follow(page, "Variables")
    follow(page, "New variable")
    for label, text in (("Path", "db/main"), ("Key", "password"), ("Value", "one\ntwo")):
        page.get_by_label(label, exact=True).fill(text)
    press(page, "Save")
    press(page, "Edit")
    press(page, "Cancel")
    press(page, "Edit")
    page.get_by_label("Value").fill("mine")
    assert "two" in admin(agent, "var", "get", "-namespace", "shop", "db/main")
    admin(agent, "var", "put", "-namespace", "shop", "-force", "db/main", "password=theirs")
    press(page, "Save")
    shows(page, "changed meanwhile")
    page.reload()
    press(page, "Delete")
    admin(agent, "var", "put", "-namespace", "shop", "-force", "db/main", "colleague=1")
    shows(page, "colleague")
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    shows(page, "changed meanwhile", "dialog")
    page.reload()
    confirm(page, "Delete")
    shows(page, "There are no variables")


def test_the_links_of_nomads_command_line_lead_to_their_views(agent, client, page):
    agent.run("job", "run", agent.job(job("web")))
    batch = job("report", top='type = "batch"\n  parameterized {}')
    agent.run("job", "run", agent.job(re.sub(r"update \{.*?\}", "", batch, flags=re.DOTALL)))
    (alloc,) = agent.running("web")
    node = agent.json("node", "status", "-json")[0]["Name"]
    for words, title in {
        "job status": "Jobs",
        "job status web": "web",
        "job dispatch report": "report/dispatch-",
        f"alloc status {alloc['ID'][:8]}": "web.app[0]",
        "node status": "Nodes",
        f"node status {alloc['NodeID'][:8]}": node,
        "server members": "Servers",
        "eval list": "Evaluations",
        f"eval status {alloc['EvalID'][:8]}": f"Evaluation {alloc['EvalID'][:8]}",
        f"deployment status {alloc['DeploymentID'][:8]}": "web",
        "var put -out table a/b c=d": "a/b",
        "var get -out table a/b": "a/b",
        "var list -out table": "Variables",
        "var list -out table a": "Variables",
        "ui -show-url": "Overview",
        "ui -show-url web": "web",
    }.items():
        said = client("nomad", *words.split(), with_errors=True, NOMAD_CLI_SHOW_HINTS="1")
        page.goto(re.findall(rf"http://{agent.http}[^\s\x1b]*", said)[-1])
        shows(page, title, "h1")


def test_lists_follow_the_cluster_and_work_by_keyboard_on_a_phone(agent, page):
    page.set_viewport_size({"width": 360, "height": 740})
    page.goto(f"http://{agent.http}/ui")
    shows(page, "Overview", "h1")
    page.keyboard.type("gj")
    shows(page, "There are no jobs")
    agent.run(
        "job",
        "run",
        "-detach",
        agent.job(job("db", group='constraint {\n attribute = "${node.class}"\n value = "none"\n}')),
    )
    for name, other in (("api", "db"), ("front", "api")):
        agent.run("job", "run", "-detach", agent.job(job(name, group=f'depends_on {{ job = "{other}" }}')))
    page.expect(page.locator("tbody tr")).to_have_count(3)
    page.keyboard.type("/fro")
    page.expect(page.locator("tbody tr")).to_have_count(1)
    page.reload()
    page.expect(page.locator("tbody tr")).to_have_count(1)
    page.keyboard.type("j\n")
    page.expect(page.locator(".chain li")).to_have_text([re.compile('"api"'), re.compile('"db"')])
    assert page.evaluate("document.documentElement.scrollWidth") == 360
    agent.stop()
    shows(page, "may be out of date")


def test_a_cluster_without_access_names_the_settings(make_agent, page):
    page.goto(make_agent(BOTH_ROLES, dev=False).start().run("ui", "-show-url").stdout.strip())
    shows(page, "acl { enabled = true }")
    shows(page, 'http { access = "open" }')


def test_the_overview_says_that_a_server_has_failed(tmp_path, page):
    cluster = open_cluster(tmp_path, 0)
    try:
        cluster.start()
        url = wait_for("the agent", lambda: cluster.run("ui", "-show-url").stdout.strip(), 60)
        page.goto(url)
        shows(page, "3 servers · leader:")
        cluster.servers["server3"].kill()
        shows(page, "2 of 3 servers alive")
        shows(page, "one more failure loses the quorum")
    finally:
        cluster.stop()


def test_a_launch_is_forced_and_its_failure_outlasts_garbage_collection(agent, page):
    policies = "restart { attempts = 0 }\nreschedule { attempts = 0 }"
    text = service(
        "nightly",
        type_="batch",
        args=json.dumps(["-c", f"echo '{MARKUP}' >&2; sleep 3; exit 3"]),
        group=policies,
    )
    admin(
        agent,
        "job",
        "run",
        agent.job(text.replace('group "g"', 'periodic { crons = ["@yearly"] }\ngroup "g"')),
    )
    page.goto(f"http://{agent.http}/ui/jobs/nightly@default")
    shows(page, "Next launch")
    confirm(page, "Launch now")
    shows(page, "failed (g/t: exited with code 3)")
    follow(page, "Logs")
    shows(page, MARKUP)
    admin(agent, "system", "gc")
    follow(page, "Failures")
    shows(page, MARKUP, "pre.output")
    follow(page, "Overview")
    shows(page, "job nightly, g/t: exited with code 3")


@with_acls
def test_the_logs_of_a_job_are_merged_and_a_shell_edits_a_file(agent, page):
    admin(
        agent,
        "job",
        "run",
        agent.job(job("cart", "echo replica $NOMAD_ALLOC_INDEX; exec sleep 600", group="count = 2")),
    )
    page.goto(admin(agent, "ui", "-show-url", "cart").strip())
    follow(page, "Logs")
    shows(page, "replica 0")
    shows(page, "replica 1")
    page.route("**/v1/job/cart/allocations*", lambda route: route.abort(), times=1)
    admin(agent, "job", "scale", "cart", "3")
    shows(page, "replica 2")
    page.goto(f"http://{agent.http}/ui/allocations/{agent.running('cart')[0]['ID']}/shell")
    press(page, "Open shell")
    shows(page, re.compile("[#$]"), ".terminal")
    page.keyboard.type("echo /é$((6*7))x")
    page.keyboard.press("Backspace")
    page.keyboard.type("-; sleep 600\n")
    shows(page, "/é42-", ".terminal")
    page.keyboard.press("Control+c")
    shows(page, "^C", ".terminal")
    page.keyboard.type("seq 100 > f; busybox vi f; echo first=$(head -1 f); exit 4\n")
    shows(page, "1/100", ".terminal")
    page.keyboard.type("dd")
    shows(page, "23456789101112", ".terminal")
    page.keyboard.type(":wq\n")
    shows(page, "first=2", ".terminal")
    shows(page, "exited with code 4")


FUZZ = r"""async () => {
  const { Screen } = await import("/ui/assets/terminal.js");
  const parts = [..."\x1b\n\r\b\t\x07;?[]0123456789ABCDEGHJKLMPSTX@bdhlmnré😀", ...Array(9).fill("\x1b[")];
  parts.push("999999999999", "\x1b[?1049h", "\x1b[?1049l", "\x1b[38;");
  const screen = new Screen(9, 5, () => {});
  for (let seed = 1, step = 0; step < 300_000; step++) {
    screen.write(parts[(seed = (seed * 48271) % 2147483647) % parts.length]);
    if (step % 100 === 0) screen.resize(2 + (seed % 11), 2 + (seed % 7));
    const { lines, width, height } = screen;
    if (lines.length !== height || lines.some((line) => line.length !== width)) return -step;
  }
  return screen.history.length;
}"""


def test_no_output_breaks_the_terminal(agent, page):
    page.goto(f"http://{agent.http}/ui/")
    assert page.evaluate(FUZZ) == 1000


@pytest.mark.root
@pytest.mark.runc
def test_the_crashes_of_the_night_are_explained_after_a_collection_and_a_failover(tmp_path, page):
    once = "restart { attempts = 0 }\nreschedule {\nattempts = 0\nunlimited = false\n}"
    stories = {
        "api": ("service", "exec tail /dev/zero", "out of memory"),
        "nightly": ("batch", "exit 3", "exited with code 3"),
    }
    cluster = open_cluster(tmp_path, 1)
    try:
        cluster.start()
        wait_for("the node", cluster.ready_nodes, 60)
        for name, (type_, end, _) in stories.items():
            args = json.dumps(["-c", f"echo last words of {name} >&2; sleep 5; {end}"])
            text = service(name, type_=type_, driver="exec", memory=64, args=args, group=once)
            if type_ == "batch":
                text = text.replace('group "g"', 'periodic { crons = ["@yearly"] }\ngroup "g"')
            (tmp_path / "job.hcl").write_text(text)
            cluster.run("job", "run", "-detach", str(tmp_path / "job.hcl")).check_returncode()
        cluster.run("job", "periodic", "force", "-detach", "nightly").check_returncode()
        wait_for(
            "both failures",
            lambda: all(cluster.read("job", "failures", "-json", each) for each in stories),
            60,
        )
        cluster.run("job", "stop", "-yes", "api").check_returncode()

        def is_collected():
            cluster.run("system", "gc")
            ids = [cluster.read("job", "failures", "-json", each)[0]["AllocID"] for each in stories]
            return not any(cluster.read("alloc", "status", "-json", each) for each in ids)

        wait_for("the collection", is_collected, 60)
        peers = cluster.run("operator", "raft", "list-peers").stdout
        leader = re.search(r"(server\d).*leader", peers)[1]
        cluster.servers[leader].kill()
        other = min(cluster.servers.keys() - {leader})
        for name, (_, _, cause) in stories.items():
            ask = partial(cluster.run, "job", "failures", name, server=other)
            wait_for("the curve", lambda ask=ask: "MiB ┤" in ask().stdout, 90, lambda ask=ask: str(ask()))
            assert cause in ask().stdout and f"last words of {name}" in ask().stdout
            assert [each["Count"] for each in json.loads(ask("-json").stdout)] == [1]
            page.goto(f"http://{cluster.servers[other].address}:4646/ui/jobs/{name}@default/failures")
            shows(page, cause)
            shows(page, f"last words of {name}", "pre.output")
            shows(page, "MiB", ".history")
    finally:
        cluster.stop()
