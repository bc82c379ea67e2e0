"""The secrets and sent files of a Compose project, with real containers."""

import pytest

from tests.support.images import BUSYBOX
from tests.support.shipping import IDLE, make_site

__all__ = ["make_site"]
pytestmark = [pytest.mark.root, pytest.mark.docker, pytest.mark.timeout(400)]


def test_a_wrong_secret_fails_only_its_release_and_a_clone_without_it_deploys(make_site):
    site = make_site()
    web = IDLE | {
        "image": BUSYBOX,
        "command": ["sh", "-c", "grep -q good /run/secrets/key && exec sleep 9999"],
        "secrets": ["key"],
        "volumes": ["./account.json:/account.json:ro"],
    }
    site.write("", {"web": web}, secrets={"key": {"file": "key.txt"}})
    key, account = site.project / "key.txt", site.project / "account.json"

    def files():
        return site.run("alloc", "exec", "-job", "shop", "cat", "/run/secrets/key", "/account.json").split()

    key.write_text("good-1\n")
    account.write_text("private-1\n")
    site.run("deploy")
    key.write_text("oops\n")
    account.write_text("private-2\n")
    shown = site.run("job", "plan", ".", code=None) + site.run("deploy", code=1)
    assert "Secret[key]" in shown and files() == ["good-1", "private-1"]

    key.unlink()
    shown += site.run("deploy")
    assert files() == ["good-1", "private-2"]
    for words in (("inspect",), ("inspect", "-hcl"), ("history", "-p")):
        shown += site.run("job", *words, "shop")
    assert not [text for text in ("good-1", "oops", "private-") if text in shown]
