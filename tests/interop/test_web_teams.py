"""The web UI of a cluster from `cluster init` with two teams: what a member and an operator see."""

import json

import psutil
import pytest

from tests.interop.test_web_page import press, wait_for_view
from tests.interop.test_web_sign_in import cluster, shows, shows_form, sign_in
from tests.support.jobs import service

__all__ = ["cluster"]

MEMBER = """
namespace "shop" {
  policy = "write"
  variables {
    path "*" { capabilities = ["list", "read", "write", "destroy"] }
  }
}
"""
PAY = """
variable "db_host" { default = "localhost" }
job "pay" {
  task "main" {
    driver = "docker"
    env { DB_HOST = var.db_host }
    config { image = "pay:1" }
  }
}
"""


def invite(cluster, page, rights="-policy shop"):
    cluster.admin("acl policy apply shop -", stdin=MEMBER)
    link = cluster.admin(f"cluster invite ada -link {rights}").strip()
    page.goto(link)
    shows(page, "Overview", "h1")
    return link


def sections(page):
    return page.get_by_role("navigation", name="Sections").inner_text()


def test_a_link_signs_a_member_in_once_who_sees_only_what_the_token_allows(cluster, page):
    cluster.admin("namespace apply data")
    cluster.admin("job run -namespace data -detach -", stdin=service("warehouse"))
    link = invite(cluster, page)
    assert page.url == f"{cluster.url}/ui/"
    shows(page, "cart")
    assert "Variables" in sections(page)
    for hidden in ("Nodes", "Servers", "Cluster status", "Backup targets", "warehouse"):
        assert hidden not in page.locator("body").inner_text()

    page.get_by_role("link", name="ada").click()
    page.get_by_role("button", name="Sign out").click()
    shows_form(page)
    page.goto(link)
    shows(page, "unknown, used or expired", "[role=alert]")


@pytest.mark.long
def test_an_operator_sees_whose_job_it_is_the_alerts_and_the_clusters_status(cluster, page):
    cluster.admin("namespace apply data")
    cluster.admin("job run -namespace data -detach -", stdin=service("cart"))
    page.set_viewport_size({"width": 390, "height": 800})
    invite(cluster, page, "-management")
    for name in ("cart@shop", "cart@data"):
        shows(page, name, "table")
        shows(page, name, ".timeline")
    shows(page, "2 alerts")
    page.get_by_role("link", name="Cluster status").click()
    shows(page, "backup", "table")
    assert "Alerts\n2" in sections(page)
    page.get_by_role("link", name="Network").click()
    shows(page, "The private network is off")
    assert page.evaluate("document.documentElement.scrollWidth") == 390


@pytest.mark.long
def test_the_editor_asks_before_it_drops_the_values_of_a_file(cluster, page):
    (cluster.home / "prod.vars").write_text('db_host = "db.prod"')
    cluster.admin("job run -namespace shop -detach -var-file prod.vars -", stdin=PAY)
    invite(cluster, page)
    for tab in ("definition", "edit"):
        page.goto(f"{cluster.url}/ui/jobs/pay@shop/{tab}")
        shows(page, "differs from its source in Env[DB_HOST]")
    press(page, "Plan")
    press(page, "Run")
    shows(page, "db.prod → localhost", "dialog")
    assert "db.prod" in cluster.admin("job inspect -namespace shop pay")
    page.get_by_role("dialog").get_by_role("button", name="Run").click()
    shows(page, "pay@shop was submitted", "#toasts")
    assert "db.prod" not in cluster.admin("job inspect -namespace shop pay")


@pytest.mark.long
def test_a_variable_is_granted_to_jobs_and_taken_from_them(cluster, page):
    def readers():
        return json.loads(cluster.admin("var get -namespace shop -out json smtp/creds")).get("Jobs") or []

    invite(cluster, page)
    page.goto(f"{cluster.url}/ui/variables/new?path=smtp/creds")
    page.get_by_label("Key").fill("password")
    page.get_by_label("Value").fill("secret")
    for typed, expected in (("cart\n mail \n", ["cart", "mail"]), ("", [])):
        page.get_by_label("Jobs that may read it").fill(typed)
        press(page, "Save")
        page.expect(page.get_by_role("button", name="Edit")).to_be_visible()
        assert readers() == expected
        assert ("cart, mail (no such job)" in page.locator("main").inner_text()) == bool(expected)
        wait_for_view(page)
        press(page, "Edit")


@pytest.mark.long
def test_the_editor_asks_only_if_a_value_or_a_colleagues_change_would_be_lost(cluster, page):
    (cluster.home / "prod.vars").write_text('db_host = "db.prod"')
    cluster.admin("job run -namespace shop -detach -var-file prod.vars -", stdin=PAY)
    invite(cluster, page)
    page.goto(f"{cluster.url}/ui/jobs/pay@shop/edit")
    page.get_by_label("Variables", exact=True).fill('db_host = "db.prod"')
    cluster.admin("job stop -namespace shop -detach -yes pay")
    [token] = (row for row in json.loads(cluster.admin("acl token list -json")) if row["Name"] == "ada")
    cluster.admin(f"acl token delete {token['AccessorID']}")
    press(page, "Plan")
    press(page, "Sign in again, and keep the text")
    sign_in(page, cluster.token()["SecretID"])
    press(page, "Plan")
    press(page, "Run")
    shows(page, "while you were editing it", "dialog")
    assert "differs from its source" not in page.locator("body").inner_text()


@pytest.mark.long
def test_a_secret_is_neither_emptied_by_an_untouched_form_nor_said_to_be_reverted(cluster, page):
    cluster.admin("env set -namespace shop -detach cart KEY=first")
    cluster.admin("env set -namespace shop -detach cart KEY=second")
    invite(cluster, page)
    page.goto(f"{cluster.url}/ui/jobs/cart@shop/environment")
    press(page, "Change")
    page.get_by_role("dialog").get_by_role("button", name="Set").click()
    shows(page, "Nothing was changed", "dialog")
    page.goto(f"{cluster.url}/ui/jobs/cart@shop/versions")
    press(page, "Revert")
    shows(page, "only in the encrypted values KEY", "dialog")
    assert "second" in cluster.admin("env list -namespace shop -values cart")


@pytest.mark.long
def test_a_page_says_soon_that_its_machine_is_silent(cluster, page):
    invite(cluster, page)
    page.goto(f"{cluster.url}/ui/jobs/cart@shop")
    shows(page, "Services")
    agent = psutil.Process(int((cluster.home / "agent/data/agent.lock").read_text()))
    processes = [agent, *agent.children(recursive=True)]
    try:
        for process in processes:
            process.suspend()
        page.expect(page.locator("main")).to_contain_text("may be out of date", timeout=25_000)
    finally:
        for process in processes:
            process.resume()
    page.expect(page.locator("main")).not_to_contain_text("may be out of date")
