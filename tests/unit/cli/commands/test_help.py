"""`encamp help`: pages of the manual wherever encamp is installed, and the help of commands."""

import re

import pytest

from daemon.cli.main import main
from daemon.cli.manual import ALIASES, pages, without_links
from tests import ROOT


def test_all_pages_are_listed_with_their_titles(capsys):
    assert main(["help"]) == 0
    out = capsys.readouterr().out
    index = (ROOT / "docs/README.md").read_text()
    for page in (ROOT / "docs").rglob("*.md"):
        if page.stem != "README" and page.parent.name != "decisions":
            assert re.search(rf"^{page.stem} +\S", out, re.MULTILINE), page
            assert f"]({page.relative_to(ROOT / 'docs')})" in index, page


@pytest.mark.parametrize("topic", list(pages()))
def test_a_page_is_shown_without_links_that_lead_nowhere(topic, capsys):
    assert main(["help", topic]) == 0
    out = capsys.readouterr().out
    assert out.startswith("# ")
    assert not re.search(r"\]\((?!https?:)", out)
    assert set(re.findall(r"`encamp help ([a-z-]+)`", out)) <= set(pages())


@pytest.mark.parametrize(
    ("text", "shown"),
    [
        ("see [updates.md](manual/updates.md#canaries).", "see `encamp help updates`."),
        ("it [drains](draining.md) first", "it drains (`encamp help draining`) first"),
        ("([why](decisions/two-clocks.md))", "(why)"),
        ("[pipx](https://pipx.pypa.io)", "pipx"),
        ("[a tool](https://pipx.pypa.io)", "a tool (https://pipx.pypa.io)"),
        ("# A\n\n<!-- generated -->\n\ntext", "# A\n\ntext"),
        ("`a[0](b)` stays", "`a[0](b)` stays"),
    ],
)
def test_links_become_words(text, shown):
    assert without_links(text, frozenset({"updates", "draining"})) == shown


def test_the_help_of_a_command(capsys):
    assert main(["job", "run", "--help"]) == 0
    wanted = capsys.readouterr().out
    assert main(["help", "job", "run"]) == 0
    assert capsys.readouterr().out == wanted
    assert main(["help", "run"]) == 0
    assert "-detach" in capsys.readouterr().out


def test_a_misspelt_topic_gets_a_suggestion(capsys):
    assert main(["help", "compatibilty"]) == 1
    assert "did you mean 'compatibility'?" in capsys.readouterr().err
    assert main(["help", "job", "rnu"]) == 1
    assert "did you mean 'run'?" in capsys.readouterr().err


def test_messages_name_pages_that_are_there():
    named = {
        topic
        for folder in ("daemon", "plugins")
        for path in (ROOT / folder).rglob("*.py")
        for topic in re.findall(r"`encamp help ([a-z-]+)`", path.read_text())
    }
    assert {"compatibility", "agent-configuration"} <= named <= {*pages(), "job"}


def test_former_topics_lead_to_pages_that_exist():
    assert {"launched-jobs", "failures", "quarantine", "proxies"} <= ALIASES.keys()
    assert set(ALIASES.values()) <= pages().keys()


def test_words_lead_to_their_page(capsys):
    same = {each: each for each in ("upgrade", "install", "alerts", "https", "autoscaling", "logs")}
    for word, topic in (
        same | {"backup": "backups", "secrets": "variables", "cron": "job-types", "service": "systemd"}
    ).items():
        assert main(["help", word]) == 0
        assert capsys.readouterr().out.splitlines()[0] == pages()[topic].splitlines()[0]
    for words, topic in {
        "how do I move a volume": "volumes",
        "rotating the cluster key": "encryption",
        "disk full": "outages",
    }.items():
        assert main(["help", *words.split()]) == 0
        assert capsys.readouterr().out.startswith(f"encamp help {topic}:")
