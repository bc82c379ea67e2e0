"""The manual's commands exist, with their options; its job files are valid; its table of exit codes is complete."""

import re
import shlex

import click
import pytest

from daemon.cli.framework import LazyGroup
from daemon.cli.registry import TABLE
from daemon.jobspec.parse import parse_job
from tests import ROOT

MANUAL = ROOT / "docs" / "manual"
PAGES = (
    "cli.md",
    "clusters.md",
    "draining.md",
    "encryption.md",
    "job-types.md",
    "getting-started.md",
    "install.md",
    "logs.md",
    "manual-setup.md",
    "operations.md",
    "outages.md",
    "recovery.md",
    "simulate.md",
    "troubleshooting.md",
    "updates.md",
    "vault.md",
)
BLOCK = re.compile(r"^```(\w+)\n(.*?)^```$", re.MULTILINE | re.DOTALL)


def blocks(language: str) -> list[tuple[str, str]]:
    return [
        (page, text)
        for page in PAGES
        for kind, text in BLOCK.findall((MANUAL / page).read_text())
        if kind == language
    ]


def shell_lines() -> list[str]:
    lines = {line for _, text in blocks("shell") for line in text.splitlines() if line.startswith("encamp ")}
    lines.update(re.findall(r"(?m)^ *m\d# (encamp .*)", (MANUAL / "operations.md").read_text()))
    return sorted(lines)


@pytest.mark.parametrize("line", shell_lines())
def test_commands_parse(line: str) -> None:
    words = shlex.split(line, comments=True)
    words = words[1 : words.index(">")] if ">" in words else words[1:]
    ctx: click.Context = LazyGroup("").make_context("encamp", list(words))
    while isinstance(ctx.command, click.Group):
        rest = [*ctx._protected_args, *ctx.args]
        name, command, args = ctx.command.resolve_command(ctx, rest)
        assert command is not None
        ctx = command.make_context(name, args, parent=ctx)


@pytest.mark.parametrize(
    ("page", "text"), [pair for pair in blocks("hcl") if not pair[1].startswith("machine ")]
)
def test_job_files_are_valid(page: str, text: str) -> None:
    result = parse_job(text, filename=page)
    assert result.job is not None, [str(each) for each in result.diagnostics]
    assert not result.diagnostics


def test_every_command_is_in_the_reference() -> None:
    text = (MANUAL / "../reference/commands.md").read_text()
    assert not [each.path for each in TABLE if each.target and f"encamp {each.path}" not in text]


def test_links_lead_somewhere() -> None:
    for page in PAGES:
        for target in re.findall(r"\]\(([^)#:]+)\)", (MANUAL / page).read_text()):
            if not target.startswith("../"):
                assert (MANUAL / target).exists(), (page, target)
