"""The simulation's checkers import nothing that decides health, availability or alerts."""

import ast

import pytest

from tests import ROOT

SIMULATION = ROOT / "tests" / "sim"
#: these run the production code, or replace a part of it. Any other module may be a checker.
NOT_CHECKERS = {
    "bugs.py",
    "compose/project.py",
    "disks.py",
    "freezes.py",
    "nodes.py",
    "rpc.py",
    "servers.py",
    "template_files.py",
    "volume_data.py",
    "workers.py",
}
#: messages, their encoding, settings, and the places at which the checkers hear of log entries.
ALLOWED = (
    "daemon.api.",
    "daemon.config.settings.",
    "daemon.consensus.",
    "daemon.model.base.",
    "daemon.node.csi.messages",
    "daemon.node.grpc.errors.",
    "daemon.rpc.",
    "daemon.state.commands.",
    "daemon.state.state.State",
    "daemon.state.write_table.",
)


def forbidden_imports(text):
    names = []
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.ImportFrom):
            names += [f"{node.module}.{alias.name}" for alias in node.names]
        elif isinstance(node, ast.Import):
            names += [alias.name for alias in node.names]
    return [name for name in names if _is_forbidden(name)]


def _is_forbidden(name):
    if name.startswith(ALLOWED):
        return False
    if name.startswith("daemon.model."):
        # structs and constants have capitals; the model's functions are rules
        return name.islower()
    return name.startswith("daemon")


def test_no_checker_imports_a_decision():
    offences = []
    for path in sorted(SIMULATION.rglob("*.py")):
        name = path.relative_to(SIMULATION).as_posix()
        if name not in NOT_CHECKERS and not path.name.startswith("test_"):
            offences += [f"{name}: {imported}" for imported in forbidden_imports(path.read_text())]
    assert not offences, f"judge by the simulated world instead: {offences}"


@pytest.mark.parametrize(
    "text",
    [
        "from daemon.health.job_health import health_of",
        "from daemon.model.monitoring.health import health_rules",
        "from daemon.health.budget import Budget",
        "from daemon.model import health",
        "def check():\n    import daemon.health.findings",
    ],
)
def test_such_an_import_is_found(text):
    assert forbidden_imports(text)
