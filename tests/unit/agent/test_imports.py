"""An agent loads the code of a role only when it has that role."""

import subprocess
import sys

import pytest


@pytest.mark.parametrize(
    ("role", "unwanted"),
    [("daemon.node.agent", {"numpy", "cryptography"}), ("daemon.server.server", {"daemon.node.agent"})],
)
@pytest.mark.thorough
def test_a_role_does_not_load_the_other(role: str, unwanted: set[str]) -> None:
    code = f"import sys, daemon.agent.run, {role}; print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert not unwanted & set(done.stdout.split())


@pytest.mark.thorough
def test_the_http_process_loads_large_libraries_only_for_the_routes_that_need_them() -> None:
    code = "import sys, daemon.http.__main__, daemon.http.routes as r; r.all_routes(); print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert not {"numpy", "cryptography", "prometheus_client"} & set(done.stdout.split())


@pytest.mark.thorough
def test_an_idle_agent_does_not_load_what_only_some_jobs_need() -> None:
    code = "import sys, daemon.agent.run, daemon.node.agent, daemon.server.server, plugins.manager as m\n"
    code += "import daemon.node.ingress\n"
    code += "m.PluginManager().load_all(); print(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    unwanted = "importlib.metadata logging.handlers zoneinfo h11 bcrypt acme apprise daemon.scheduler.place"
    unwanted += " daemon.server.why.job daemon.scheduler.fit.feasible daemon.server.login.bindings"
    assert not set(unwanted.split()) & set(done.stdout.split())
