"""Details of responses on which Nomad's tools rely."""

from types import SimpleNamespace

import pytest

from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.model.scheduling.scaling import TaskScaling
from daemon.server.cluster.gossip_pool import JoinOutcome
from daemon.server.endpoints.machines.gossip import GossipEndpoints
from tests.support.aclkit import WITH_ACLS, add_node, populate, token_for
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit, make_job


@pytest.fixture
async def kit():
    kit = await Kit(WITH_ACLS).start()
    kit.http = HttpKit(kit)
    yield kit
    await kit.close()


async def test_a_leader_without_an_rpc_port_has_an_address(kit):
    leader = await kit.http.get("/v1/status/leader")
    [member] = (await kit.http.get("/v1/agent/members"))["Members"]
    assert member["Port"] and await kit.http.get("/v1/status/peers") == [leader]
    assert leader == f"{member['Addr']}:{member['Port']}"


async def test_a_join_federates_a_server_of_another_region(kit):
    async def own_region(addresses):
        return {
            "near:1": JoinOutcome(),
            "far:1": JoinOutcome("it is in region 'eu'", is_in_other_region=True),
            "down:1": JoinOutcome("no response"),
        }

    async def all_regions(addresses):
        return dict.fromkeys(addresses, JoinOutcome())

    pools = GossipEndpoints(SimpleNamespace(join=own_region), SimpleNamespace(join=all_regions))
    kit.dispatcher._handlers[api.SERVER_JOIN.name] = pools.join
    answer = await kit.http.put("/v1/agent/join?address=near:1&address=far:1&address=down:1")
    assert (answer["num_joined"], answer["warning"]) == (2, "down:1: no response")
    assert (await kit.call(api.SERVER_JOIN, api.ServerJoinRequest(addresses=("far:1",)))).joined == (
        "near:1",
    )


async def test_a_node_lists_its_dynamic_volumes(kit):
    node = await add_node(kit)
    await populate(kit, node, "ours")
    volumes = (await kit.http.get(f"/v1/node/{node.id}"))["HostVolumes"]
    assert volumes == {"ours": {"Name": "ours", "ID": "volume-ours", "Path": "", "ReadOnly": False}}
    [stub] = await kit.http.get("/v1/allocations?namespace=*&resources=true")
    assert "TaskLifecycles" in stub["AllocatedResources"]


async def test_a_namespace_may_choose_the_default_vault_and_consul_only(kit):
    default = {"Default": "default", "Allowed": None, "Denied": None}
    await kit.http.put("/v1/namespace/a", {"VaultConfiguration": default, "ConsulConfiguration": default})
    for other in ({"Default": "other"}, default | {"Denied": ["x"]}, default | {"Allowed": []}):
        assert (await kit.http.send("PUT", "/v1/namespace/a", {"VaultConfiguration": other})).status == 400


async def test_small_details(kit):
    http = kit.http
    assert (await http.get("/v1/namespace/default"))["Description"] == "Default shared namespace"
    for method in ("GET", "DELETE"):
        assert await http.refusal(method, "/v1/node/pool/a%2Fb") == (404, "node pool not found")
    assert (await http.send("PUT", "/v1/acl/role", {"Name": "r", "Policies": [{"Name": "no"}]})).status == 400
    text = 'job "a" {\n update { max_parallel = 1 }\n group "g" {\n task "t" { driver = "mock_driver" }\n}\n}'
    assert (await http.put("/v1/jobs/parse", {"JobHCL": text}))["Update"]["Stagger"] is None


async def test_the_scaling_policy_of_a_task_names_its_target_and_can_be_sent_back(kit):
    await kit.run(make_job(task={"scaling_policies": (TaskScaling(type="vertical_cpu", max=500),)}))
    job = await kit.http.get("/v1/job/web")
    [shown], [listed] = (
        job["TaskGroups"][0]["Tasks"][0]["ScalingPolicies"],
        await kit.http.get("/v1/scaling/policies"),
    )
    assert (shown["ID"], shown["Target"]) == (listed["ID"], listed["Target"])
    await kit.http.put("/v1/jobs", {"Job": job})
    assert (await kit.http.get("/v1/job/web"))["Version"] == 0


@pytest.mark.parametrize(
    ("rules", "status"), [('capabilities = ["keyring-rotate"]', 200), ('policy = "read"', 403)]
)
async def test_a_token_rotates_the_root_key_if_it_may(kit, rules, status):
    token = await token_for(kit, "keys", f"operator {{ {rules} }}")
    over_tcp = HttpKit(kit, Role.HTTP)
    assert (await over_tcp.send("PUT", "/v1/operator/keyring/rotate", token=token.secret_id)).status == status


WITH_NOMADS_KEYS = """
job "web" {
  ui {
    link {
      label = "home"
      url   = "http://old.test"
    }
  }
  group "g" {
    scaling { max = 3 }
    network { mode = "bridge" }
    service {
      name = "web"
      port = "80"
      connect {
        sidecar_service {
          proxy {
            upstreams {
              destination_name = "db"
              local_bind_port  = 5432
            }
          }
        }
      }
    }
    service {
      name = "exit"
      connect {
        gateway {
          terminating {
            service { name = "outside" }
          }
        }
      }
    }
    task "t" { driver = "mock_driver" }
  }
}
"""


async def test_keys_that_only_nomad_needs_can_be_sent_back_without_a_change(kit):
    parsed = await kit.http.put("/v1/jobs/parse", {"JobHCL": WITH_NOMADS_KEYS})
    first = await kit.http.put("/v1/jobs", {"Job": parsed})
    job = await kit.http.get("/v1/job/web")
    again = await kit.http.put("/v1/jobs", {"Job": job})
    assert "no field" not in first["Warnings"] + again["Warnings"]
    assert (await kit.http.get("/v1/job/web"))["Version"] == 0
    job["UI"]["Links"][0]["URL"] = "http://new.test"
    await kit.http.put("/v1/jobs", {"Job": job})
    [link] = (await kit.http.get("/v1/job/web"))["UI"]["Links"]
    assert link["URL"] == link["Url"] == "http://new.test"
