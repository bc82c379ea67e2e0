"""The page of an application in Chromium: a member of one of two teams does the tasks of docs/manual/deploy.md."""

import json
import re
import shutil
import subprocess

import pytest

from tests.interop.test_web_page import (
    admin,
    confirm,
    follow,
    open_tab,
    press,
    shows,
    team_token,
    with_acls,
)
from tests.support.blog import APP_IMAGE, DB_IMAGE, PROGRAMS, blog_site
from tests.support.harness import wait_for
from tests.support.jobs import service

MEMBER = """
namespace "shop" {
  policy       = "write"
  capabilities = ["host-volume-delete", "host-volume-restore", %s]
  variables {
    path "*" { capabilities = ["read"] }
  }
}
host_volume "shop-*" { policy = "write" }
"""
NO_RETRIES = 'restart {\nattempts = 0\nmode = "fail"\n}\nreschedule {\nattempts = 0\nunlimited = false\n}\n'


def script(text):
    return json.dumps(["-c", text])


def sign_in(agent, page, token, path):
    page.goto(f"http://{agent.http}/ui/{path}")
    page.get_by_label("Token").fill(token)
    press(page, "Sign in")


def row(page, name):
    return page.get_by_role("row").filter(has=page.get_by_text(name, exact=True))


def answer(page, verb):
    dialog = page.get_by_role("dialog")
    dialog.get_by_role("button", name=verb, exact=True).click()
    page.expect(dialog).to_have_count(0)


def set_variable(page, name, value, group=""):
    press(page, "Set a variable")
    dialog = page.get_by_role("dialog")
    dialog.get_by_label("Name").fill(name)
    dialog.get_by_label("Value").fill(value)
    dialog.locator("select").select_option(group)
    answer(page, "Set")


def run_once(page, command):
    page.get_by_label("Command").fill(command)
    press(page, "Run")


def has_one_off_runs(agent):
    return "/once-" in admin(agent, "operator", "api", "/v1/jobs?namespace=shop")


@with_acls
def test_a_member_opens_a_shell_runs_a_command_sets_a_secret_and_rolls_back(agent, page):
    token = team_token(agent, MEMBER % '"alloc-node-exec"')
    for greeting in ("hello", "howdy"):
        text = service("web", args=script(f"echo {greeting}; exec sleep 600"))
        admin(agent, "job", "run", "-namespace", "shop", agent.job(text))
    sign_in(agent, page, token, "jobs/web@shop")

    press(page, "Roll back")
    shows(page, "Roll web@shop back to version 0?", "dialog h2")
    shows(page, re.compile("howdy.*→.*hello"), "dialog .diff")
    answer(page, "Roll back")
    shows(page, "Release: version 2")
    shows(page, "healthy", ".heading")

    press(page, "Shell")
    shows(page, re.compile("[#$]"), ".terminal")
    page.keyboard.type("printf '\\033[31m%s\\033[m\\n' $((6*7)); while sleep 0.2; do stty size; done\n")
    page.expect(page.locator(".terminal").get_by_text("42", exact=True)).to_have_css(
        "color", "rgb(240, 104, 108)"
    )
    page.set_viewport_size({"width": 390, "height": 500})
    page.expect(page.locator(".terminal").get_by_text(re.compile(r"^12 [34]\d$")).first).to_be_attached()
    shows(page, "do stty size; done", ".terminal")

    page.go_back()
    open_tab(page, "Environment")
    set_variable(page, "SECRET_KEY", "hunter2")
    shows(page, "The change of SECRET_KEY is rolled out")
    assert "hunter2" not in page.content() + page.url
    press(page, "Show values")
    shows(page, "hunter2")

    open_tab(page, "Overview")
    follow(page, "Run once")
    run_once(
        page, """sh -c 'test -t 0 && printf "Name: " && read name; echo "$name has $SECRET_KEY"; exit 3'"""
    )
    shows(page, "Name:", ".terminal")
    page.keyboard.type("ada\n")
    shows(page, "ada has hunter2", ".terminal")
    shows(page, "exited with code 3")


@pytest.mark.long
@with_acls
def test_a_run_ends_with_its_button_or_its_page_and_a_wrong_command_is_explained(agent, page):
    admin(agent, "namespace", "apply", "shop")
    admin(agent, "job", "run", "-namespace", "shop", agent.job(service("web")))
    sign_in(agent, page, agent.token, "jobs/web@shop/once")
    run_once(page, "echo 'open")
    shows(page, "no closing quotation", "[role=alert]")
    run_once(page, "/no/such/program")
    shows(page, "/no/such/program", ".card")
    page.expect(page.get_by_role("button", name="End the run")).to_have_count(0)
    for leave in (lambda: press(page, "End the run"), lambda: open_tab(page, "Overview")):
        run_once(page, "sh -c 'echo begun; exec sleep 600'")
        shows(page, "Running on node")
        shows(page, "begun", ".terminal")
        assert has_one_off_runs(agent)
        leave()
        wait_for("the run to go", lambda: page.evaluate("true") and not has_one_off_runs(agent), 20)


@pytest.mark.long
@with_acls
def test_a_failed_deployment_runs_again_and_a_bad_value_is_undone(agent, page, tmp_path):
    token = team_token(agent, 'namespace "shop" { policy = "write" }')
    text = f'test -e {tmp_path}/mended && test -z "$BAD" && exec sleep 600'
    file = agent.job(service("web", args=script(text), group=NO_RETRIES))
    admin(agent, "job", "run", "-detach", "-namespace", "shop", file)
    sign_in(agent, page, token, "jobs/web@shop")
    shows(page, "Run again")
    shows(page, "encamp job revert -namespace shop web", ".why")
    shows(page, "Open alerts")
    (tmp_path / "mended").touch()
    confirm(page, "Run again")
    shows(page, "healthy", ".heading")
    shows(page, "Release: version 0")
    # the token lacks alloc-node-exec, which the driver raw_exec needs, and host-volume-delete
    for name in ("Shell", "Run once", "Delete"):
        page.expect(page.get_by_text(name, exact=True)).to_have_count(0)

    open_tab(page, "Environment")
    set_variable(page, "GOOD", "1")
    shows(page, "The change of GOOD is rolled out")
    page.expect(page.get_by_text("Show values")).to_have_count(0)
    set_variable(page, "BAD", "1")
    shows(page, "The change was undone")
    page.reload()
    shows(page, "The change was undone")
    page.expect(page.locator("tbody tr")).to_have_text([re.compile("GOOD")])
    open_tab(page, "Overview")
    shows(page, "Release: version 3")
    page.expect(page.get_by_text("Roll back", exact=True)).to_have_count(0)


def test_a_batch_run_shows_its_failed_input_and_retries_it(agent, page, tmp_path):
    text = f'test $ENCAMP_INPUT != b -o -e {tmp_path}/mended || {{ echo "<b>no b" >&2; exit 7; }}'
    group = NO_RETRIES + 'inputs = ["a", "b", "c"]'
    job = service("scan", type_="batch", args=script(text), group=group).replace("count = 1", "")
    agent.run("job", "run", "-detach", agent.job(job))
    page.goto(f"http://{agent.http}/ui/jobs/scan@default")
    shows(page, "2 of 3 inputs done")
    failures = ".card:has(h2:text-is('Failed inputs'))"
    shows(page, "Exit Code: 7", failures)
    shows(page, "<b>no b", failures)
    (tmp_path / "mended").touch()
    press(page, "Retry")
    shows(page, "Retry 1 input of scan?", "dialog h2")
    answer(page, "Retry")
    shows(page, "3 of 3 inputs done")
    page.expect(page.locator(failures)).to_have_count(0)


def test_a_value_and_a_new_start_repeat_no_finished_input(agent, page, tmp_path):
    text = f'echo $ENCAMP_INPUT >>{tmp_path}/runs; test $ENCAMP_INPUT != b || {{ test "$KEY" && exec sleep 600; }}'
    group = NO_RETRIES + 'inputs = ["a", "b", "c"]'
    job = service("scan", type_="batch", args=script(text), group=group).replace("count = 1", "")
    agent.run("job", "run", "-detach", agent.job(job))
    page.goto(f"http://{agent.http}/ui/jobs/scan@default")
    shows(page, "2 of 3 inputs done")
    shows(page, "Failed inputs")

    def await_runs(expected):
        wait_for("the next run", lambda: len((tmp_path / "runs").read_text().split()) >= len(expected), 60)
        assert "".join(sorted((tmp_path / "runs").read_text().split())) == expected

    open_tab(page, "Environment")
    set_variable(page, "KEY", "1")
    await_runs("abbc")
    open_tab(page, "Overview")
    confirm(page, "Stop")
    confirm(page, "Start")
    await_runs("abbbc")


@pytest.fixture
def blog(tmp_path):
    if not all(map(shutil.which, PROGRAMS)):
        pytest.skip(f"needs {', '.join(PROGRAMS)}")
    with blog_site(tmp_path) as blog:
        yield blog


@pytest.mark.long
@pytest.mark.root
@pytest.mark.timeout(600)
def test_the_first_week_of_a_compose_project(blog, page):
    page.expect.set_options(timeout=90_000)
    agent = blog.agent
    admin(agent, "acl", "policy", "apply", "team", agent.job(MEMBER % '"silence-alerts"', "team.hcl"))
    token = json.loads(admin(agent, "acl", "token", "create", "-policy", "team", "-json"))["SecretID"]
    admin(agent, "namespace", "apply", "data")
    # another team has a job of the same name, which is in trouble
    theirs = service("shop-blog", group='constraint {\nattribute = "${meta.payroll}"\nvalue = "x"\n}')
    admin(agent, "job", "run", "-detach", "-namespace", "data", agent.job(theirs))
    first_commit = blog.deploy("hello")
    sign_in(agent, page, token, "jobs/shop-blog@shop")
    shows(page, first_commit)
    shows(page, f"{DB_IMAGE} (digest ")

    follow(page, "shop-blog-data")
    confirm(page, "Back up")
    shows(page, "The backup finished")
    follow(page, "shop-blog")
    shows(page, re.compile("shop-blog-data.*(just now| ago)"), ".card:has(h2:text-is('Data'))")
    shows(page, "Last rehearsal of a restore: never")
    agent.run("job", "rehearse", "-token", token, "-namespace", "shop", "shop-blog", limit_s=180)
    shows(page, "Last rehearsal of a restore: passed")

    second_commit = blog.deploy("howdy")
    open_tab(page, "Versions")
    shows(page, re.compile(f"{second_commit}.*{first_commit}"))
    press(page, "Revert")
    shows(page, re.compile("howdy.*→.*hello"), "dialog .diff")
    press(page, "Cancel")
    open_tab(page, "Overview")
    press(page, "Roll back")
    shows(page, first_commit, "dialog")
    answer(page, "Roll back")
    shows(page, "Release: version 2 stable")
    assert blog.greeting() == "hello"
    follow(page, "Requests")
    shows(page, "GET /index.html")
    open_tab(page, "Overview")

    blog.publish(DB_IMAGE, "two")
    press(page, "Check images")
    shows(page, re.compile(f"{DB_IMAGE}moved"), "dialog")
    shows(page, "encamp deploy -namespace shop -pull", "dialog")
    press(page, "Close")

    row(page, "web").get_by_role("link", name="Logs").click()
    shows(page, "Listening")
    page.go_back()
    row(page, "db").get_by_role("button", name="Shell").click()
    shows(page, re.compile("[#$]"), ".terminal")
    page.keyboard.type("echo release=$RELEASE\n")
    shows(page, "release=one", ".terminal")
    page.go_back()

    confirm(page, "Launch now")
    shows(page, "failed", ".card:has(h2:text-is('Schedules'))")
    follow(page, "Why")
    shows(page, "KeyError KEEP_DAYS", "pre.output")
    open_tab(page, "Environment")
    set_variable(page, "KEEP_DAYS", "30", "forget")
    row(page, "SECRET_KEY").get_by_role("button", name="Change").click()
    page.get_by_role("dialog").get_by_label("Value").fill("second")
    answer(page, "Set")
    shows(page, "The change of SECRET_KEY is rolled out")
    open_tab(page, "Overview")
    confirm(page, "Launch now")
    shows(page, "complete", ".card:has(h2:text-is('Schedules'))")
    row(page, "web").get_by_role("link", name="Run once").click()
    run_once(page, """sh -c 'printf "Name: "; read name; echo "$name has $SECRET_KEY"'""")
    shows(page, "Name:", ".terminal")
    page.keyboard.type("ada\n")
    shows(page, "ada has second", ".terminal")
    shows(page, "exited with code 0")
    open_tab(page, "Environment")
    row(page, "KEEP_DAYS").get_by_role("button", name="Unset").click()
    answer(page, "Unset")
    page.expect(row(page, "KEEP_DAYS")).to_have_count(0)

    open_tab(page, "Overview")
    confirm(page, "Stop")
    wait_for("the stop", lambda: " running" not in admin(agent, "job", "allocs", "shop-blog@shop"), 60)
    confirm(page, "Start")
    shows(page, "healthy", ".heading")
    assert "second" in admin(agent, "env", "list", "-values", "shop-blog@shop")
    shows(page, first_commit)

    follow(page, "shop-blog-data")
    confirm(page, "Back up")
    shows(page, re.compile("Snapshots2.*The backup finished"))
    follow(page, "shop-blog")
    blog.deploy("servus")
    shows(page, "Last backup")
    assert "payroll" not in page.content()
    press(page, "Roll back with data")
    shows(page, "The data in shop-blog-data returns to snapshot", "dialog")
    answer(page, "Roll back")
    shows(page, "The restore finished")
    follow(page, "shop-blog")
    shows(page, first_commit)
    shows(page, "healthy", ".heading")
    press(page, "Delete")
    shows(page, 'delete the volume "shop-blog-data"', "dialog")
    shows(page, "keep the snapshots in the backup target", "dialog")
    page.get_by_role("dialog").locator("input").fill("shop-blog@shop")
    # a colleague's job names the volume while the dialog is open
    mounting = service(
        "reader",
        driver="exec",
        group='network { mode = "bridge" }\nvolume "d" {\ntype = "host"\nsource = "shop-blog-data"\n}',
    )
    admin(agent, "job", "run", "-detach", "-namespace", "shop", agent.job(mounting))
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    shows(page, "nothing was deleted", "dialog")
    admin(agent, "job", "stop", "-purge", "-namespace", "shop", "reader")
    page.reload()
    press(page, "Delete")
    page.get_by_role("dialog").locator("input").fill("shop-blog@shop")
    answer(page, "Delete")
    shows(page, "There are no jobs")
    follow(page, "Volumes")
    shows(page, "There are no dynamic host volumes")
    assert json.loads(admin(agent, "job", "inspect", "-namespace", "data", "-json", "shop-blog"))


@pytest.mark.long
@pytest.mark.root
@pytest.mark.timeout(600)
def test_a_rollback_to_an_image_that_is_gone_changes_nothing(blog, page, tmp_path):
    page.expect.set_options(timeout=90_000)
    agent, docker = blog.agent, ["docker", "-H", blog.endpoint]
    blog.deploy("hello")
    old_image = subprocess.check_output([*docker, "images", "-q", APP_IMAGE], text=True).strip()
    blog.publish(APP_IMAGE, "two")
    agent.run("deploy", "-token", agent.token, "-namespace", "shop", "-pull", str(blog.folder), limit_s=180)
    remove = [*docker, "rmi", "-f", old_image]
    wait_for("the old containers to end", lambda: subprocess.run(remove, check=False).returncode == 0, 60)
    shutil.rmtree(tmp_path / "registry")
    sign_in(agent, page, agent.token, "jobs/shop-blog@shop")
    press(page, "Roll back")
    page.get_by_role("dialog").get_by_role("button", name="Roll back").click()
    shows(page, "was not updated, because the image of", "dialog [role=alert]")
    assert json.loads(admin(agent, "job", "inspect", "shop-blog@shop"))["Job"]["Version"] == 1
    assert blog.greeting() == "hello"
