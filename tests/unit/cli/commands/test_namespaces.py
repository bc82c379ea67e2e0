"""The commands for namespaces, node pools, their keys, and the metadata of nodes."""

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.cli import job_file
from daemon.cli.connection.settings import Settings
from daemon.cli.terminal.console import Console
from daemon.jobspec.parse import parse_job
from daemon.model.base import to_json
from daemon.model.scopes import Namespace
from daemon.rpc.cluster_key import derive, pool_joins
from daemon.rpc.keys import read_keys

WEB = Namespace(name="web", description="old", restricted=True)


@pytest.fixture(autouse=True)
def in_folder(tmp_path, monkeypatch, agent):
    monkeypatch.chdir(tmp_path)
    agent.on(api.NAMESPACE_PUT, api.NamespacePutResponse())


@pytest.mark.parametrize(
    ("group", "stem", "operation"),
    [(["namespace"], "namespace", api.NAMESPACE_PUT), (["node", "pool"], "pool.nomad", api.NODE_POOL_PUT)],
)
def test_both_examples_can_be_applied_and_say_the_same(agent, encamp, group, stem, operation):
    agent.on(api.NODE_POOL_PUT, api.Empty())
    for out in ("hcl", "json"):
        assert encamp(*group, "init", "-out", out).code == 0
        assert encamp(*group, "apply", f"{stem}.{out}").code == 0
    first, second = (replace(each, write_id=None) for each in agent.called(operation))
    assert first == second
    assert "already exists" in encamp(*group, "init").err
    assert "not a JSON object" in encamp(*group, "apply", "-json", f"{stem}.hcl").err


def test_applying_a_name_keeps_the_other_settings(agent, encamp):
    agent.on(api.NAMESPACE_GET, api.NamespaceResponse(namespace=WEB))
    assert encamp("namespace", "apply", "-description=", "web").code == 0
    assert agent.called(api.NAMESPACE_PUT)[0].spec == replace(WEB, description="")


def test_a_pool_gets_a_key_file_of_its_own(encamp, tmp_path):
    encamp("operator", "keygen")
    assert encamp("operator", "keygen", "-from", "cluster.key", "-node-pool", "gpu").code == 0
    cluster, found = derive(read_keys(tmp_path / "cluster.key").cluster), read_keys(tmp_path / "node-gpu.key")
    assert (
        found.join == pool_joins(cluster, "gpu") and found.server == read_keys(tmp_path / "node.key").server
    )
    assert not {*found.join} & {*cluster.joins, *pool_joins(cluster, "cpu")}
    for pool in ("all", "../x"):
        assert encamp("operator", "keygen", "-from", "cluster.key", "-node-pool", pool).code == 1


def test_metadata_is_set_and_unset_together(agent, encamp):
    stub = api.NodeStub(id="3c9e" * 9, name="n1", datacenter="", node_class="", node_pool="")
    agent.on(api.NODE_LIST, api.NodeListResponse(nodes=(stub,)))
    agent.on(api.NODE_META_APPLY, api.NodeMetaResponse())
    assert encamp("node", "meta", "apply", "-node-id", "3c", "-unset", "a,b", "c=d=e").code == 0
    assert encamp("node", "meta", "apply", "-node-id", "3c", "-unset", "a", "a=b").code == 1
    (request,) = agent.called(api.NODE_META_APPLY)
    assert (request.id, request.meta) == (stub.id, {"a": None, "b": None, "c": "d=e"})


JOB = """job "j" {
  %s
  task "t" {
    driver = "mock_driver"
    secret "s" {
      path = "db"
      config { namespace = "shared" }
    }
  }
}"""


@pytest.mark.parametrize(("line", "pool"), [("", ""), ('node_pool = "default"', "default")])
def test_the_servers_learn_whether_a_job_file_names_its_pool(tmp_path, line, pool):
    (tmp_path / "j.hcl").write_text(JOB % line)
    options = {"variables": (), "var_files": (), "json_input": False, "hcl1": False}
    assert job_file.load(Console(False), Settings(), file="j.hcl", **options)[0].node_pool == pool


def test_the_namespace_of_a_secret_survives_job_inspect():
    job = parse_job(JOB % "").job
    assert job.task_groups[0].tasks[0].secrets[0].namespace("own") == "shared"
    assert parse_job(to_json({"Job": job})).job == job
