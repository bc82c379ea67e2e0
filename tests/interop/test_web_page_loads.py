"""The web UI in Chromium loads at all. CI runs this, but not test_web_page.py."""

from tests import ROOT
from tests.support.jobs import service


def test_every_module_loads_and_a_running_job_is_shown(agent, page):
    agent.run("job", "run", agent.job(service("shop")))
    [alloc] = agent.running("shop")
    responses = []
    page.on("response", lambda response: responses.append(response))

    page.goto(f"http://{agent.http}/ui/jobs")
    page.get_by_role("link", name="shop", exact=True).first.click()
    page.get_by_label("Views").get_by_role("link", name="Allocations").click()
    page.expect(page.locator("main")).to_contain_text(alloc["ID"][:8])

    modules = {path.name for path in ROOT.glob("daemon/http/web/*.js")}
    # the page loads some only when it needs them
    page.evaluate(
        "names => Promise.all(names.map((name) => import(`/ui/assets/${name}`))).then(() => {})", [*modules]
    )
    loaded = {each.url.rpartition("/")[2] for each in responses if each.ok and each.url.endswith(".js")}
    assert loaded == modules
