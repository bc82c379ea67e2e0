"""A release goes from one environment to another without a build, on real engines."""

import pytest

from tests.support.cli.repository import commit
from tests.support.shipping import IDLE, make_site

__all__ = ["make_site"]
pytestmark = [pytest.mark.root, pytest.mark.docker, pytest.mark.timeout(400)]

ENVIRONMENTS = {"staging": {}, "production": {"name": "shop", "namespace": "live", "branch": "main"}}


def test_production_gets_the_images_and_the_commit_of_staging(make_site):
    site = make_site()
    site.project.mkdir()
    site.run("namespace", "apply", "live")
    web = IDLE | {"build": {"context": ".", "args": ["API"]}}

    def release(code):
        site.write(code, {"web": web}, **{"x-encamp": {"environments": ENVIRONMENTS}})
        commit(site.project, f"Say {code}")

    def in_production(*command):
        return site.run("exec", "shop/web@live", *command).strip()

    release("one")
    promotion = ("deploy", "-to", "production", "-from", "staging")
    assert "never deployed" in site.run(*promotion, code=1)
    site.run("deploy", "-to", "staging")
    tested = site.agent.json("job", "inspect", "shop-staging")["Job"]["Commit"]
    release("two")
    assert "another argument API" in site.run(*promotion, "-var", "API=https://example.com", code=1)
    assert "Building" not in site.run(*promotion)
    assert (in_production("cat", "/content"), in_production("sh", "-c", "echo $ENCAMP_COMMIT")) == (
        "one",
        tested,
    )
    assert "Say one" in site.run("releases", "-to", "production")

    commit(site.project, "Change nothing")
    site.run("deploy", "-to", "staging")
    site.run(*promotion)
    assert in_production("cat", "/content") == "two"
    commit(site.project, "Change nothing again")
    assert "web  unchanged" in site.run("deploy", "-to", "production")
