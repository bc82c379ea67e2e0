"""Generated requests for every route of the OpenAPI description cause no crash, no hang and no undocumented status."""

import pytest

pytestmark = pytest.mark.long

#: they never end, or wait on purpose; the last ones would make the agent connect to a generated address.
LEFT_OUT = "event/stream|agent/monitor|agent/join|agent/servers|acl/login|acl/oidc"
HOOKS = """
import schemathesis

@schemathesis.hook
def before_call(context, case, kwargs):
    if isinstance(case.query, dict):
        case.query.pop("region", None)
        if "index" in case.query:
            case.query["wait"] = "10ms"
"""


@pytest.mark.timeout(1500)
@pytest.mark.parametrize("agent", ["acl"], indirect=True)
def test_generated_requests(agent, client):
    agent.job(HOOKS, "hooks.py")
    client(
        "schemathesis",
        *("run", f"http://{agent.http}/v1/openapi.json", "--header", f"X-Nomad-Token: {agent.token}"),
        *("--checks", "status_code_conformance", "--exclude-path-regex", LEFT_OUT, "--request-timeout", "30"),
        *("--phases", "fuzzing", "--max-examples", "15", "--seed", "1", "--suppress-health-check", "all"),
        limit_s=1400,
        SCHEMATHESIS_HOOKS="hooks",
        PYTHONPATH=str(agent.directory),
    )
    # status 500 is one of Nomad's, so a crash shows only in the log
    assert "Traceback" not in agent.log.read_text()
