"""The words of Docker and kubectl get an answer, and the commands in it exist."""

import re

import pytest

from daemon.cli import other_tools as foreign
from daemon.cli.registry import ALIASES, MISSING, TABLE

PATHS = {entry.path for entry in TABLE} | set(ALIASES)


@pytest.mark.parametrize(
    ("line", "answer"),
    [
        ("ps", "encamp job status"),
        ("up", "encamp deploy"),
        ("job rollback web", "encamp rollback"),
        ("scale web=3", "encamp job scale"),
        ("describe pod web", "encamp status"),
        ("job delete web", "encamp job stop"),
        ("restart web", "encamp job restart"),
        ("get pods", "encamp job status"),
        ("secret create", "encamp env set"),
        ("port-forward web 80", "encamp forward"),
        ("network ls", "encamp cluster network status"),
        ("run --rm web sh", "encamp once"),
        ("job status -n shop", "-namespace NAME"),
        ("logs -n shop web", "-namespace NAME"),
        ("status -A", "-namespace '*'"),
        ("logs --follow web", "write `-f`"),
        ("apply -f web.yaml", "without an option"),
    ],
)
def test_a_foreign_word_is_answered_with_the_own_one(encamp, line, answer):
    result = encamp(*line.split())
    assert result.code != 0 and answer in result.err


def test_no_foreign_word_is_a_command():
    assert not foreign.COMMANDS.keys() & (PATHS | MISSING.keys())


def test_the_suggested_commands_exist():
    suggested = re.findall(r"`encamp ([a-z]+(?: [a-z]+)*)", " ".join(foreign.COMMANDS.values()))
    assert set(suggested) - PATHS == set()


def test_a_kubernetes_manifest_is_recognized(encamp, tmp_path):
    (tmp_path / "web.yaml").write_text("apiVersion: apps/v1\nkind: Deployment\nspec: {}\n")
    assert "is a Kubernetes manifest" in encamp("job", "validate", str(tmp_path / "web.yaml")).err
