"""The one test of the web UI in Chromium that CI runs. The others are in test_web_page.py."""

from tests import ROOT
from tests.support.jobs import service


def test_every_module_loads_and_a_running_job_is_shown(agent, page):
    agent.run("job", "run", agent.job(service("shop")))
    [alloc] = agent.running("shop")
    responses = []
    page.on("response", lambda response: responses.append(response))

    page.goto(f"http://{agent.http}/ui/jobs")
    page.get_by_role("link", name="shop", exact=True).first.click()
    page.expect(page.locator("main")).to_contain_text(alloc["ID"][:8])

    assert all(response.ok for response in responses if response.url.endswith(".js"))
    for path in ROOT.glob("daemon/http/web/*.js"):
        page.evaluate("name => import(`/ui/assets/${name}`).then(() => true)", path.name)
