"""Job files and their surroundings: the environment, contexts, and the drivers of the cluster."""

import pytest

from daemon.api import catalog as api
from daemon.api.node_list import node_stub
from daemon.jobspec.parse import parse_job
from daemon.model.node import DriverInfo
from tests.support.cli.two_regions import job_text
from tests.support.serverkit import make_node


@pytest.mark.parametrize("command", ["run", "plan", "validate"])
@pytest.mark.parametrize("variable", ["ENCAMP_NAMESPACE", "NOMAD_NAMESPACE", "ENCAMP_REGION"])
def test_a_variable_that_contradicts_the_file_is_refused(
    agent, encamp, monkeypatch, tmp_path, command, variable
):
    field, file = variable.partition("_")[2].lower(), tmp_path / "web.hcl"

    def refuses(top, *options):
        file.write_text(job_text("web", top))
        return f"{variable} would put the job" in encamp("job", command, *options, str(file)).err

    monkeypatch.setenv(variable, "ambient")
    assert refuses(f'{field} = "named"')
    sent = [getattr(request.job, field) for _, request in agent.calls if hasattr(request, "job")]
    assert sent == []
    assert not refuses(f'{field} = "named"', f"-{field}=ambient")
    assert not refuses(f'{field} = "ambient"') and not refuses('region = "global"')


def test_so_is_a_context(agent, encamp, monkeypatch, tmp_path):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert encamp("context", "set", "-address", agent.address, "-namespace", "team", "work").code == 0
    (tmp_path / "web.hcl").write_text(job_text("web", 'namespace = "q"'))
    assert (
        'the context "work" would put'
        in encamp("job", "plan", "-context=work", str(tmp_path / "web.hcl")).err
    )


@pytest.mark.parametrize("form", ["-short", "-full"])
@pytest.mark.parametrize(
    ("healthy", "chosen"),
    [("", "raw_exec"), ("docker", "docker"), ("docker exec", "exec"), ("docker raw_exec", "raw_exec")],
)
def test_init_chooses_a_driver_that_the_nodes_have(agent, encamp, tmp_path, form, healthy, chosen):
    drivers = {name: DriverInfo(healthy=name in healthy.split()) for name in ("raw_exec", "exec", "docker")}
    agent.on(api.NODE_LIST, api.NodeListResponse(nodes=(node_stub(make_node("n1", drivers=drivers)),)))
    assert encamp("job", "init", form, str(tmp_path / "a.hcl")).code == 0
    result = parse_job((tmp_path / "a.hcl").read_text())
    assert not result.diagnostics and result.job.task_groups[0].tasks[0].driver == chosen
