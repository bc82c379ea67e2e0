"""The routes of namespaces, node pools and quotas."""

import pytest

from tests.support.httpkit import HttpKit
from tests.support.serverkit import make_job


@pytest.fixture
def http(kit):
    return HttpKit(kit)


@pytest.mark.parametrize(("path", "key"), [("namespace", "Restricted"), ("node/pool", "RequireJoinKey")])
async def test_a_client_that_drops_our_field_does_not_lift_the_restriction(http, path, key):
    await http.put(f"/v1/{path}/team", {"Name": "team", key: True})
    read = await http.get(f"/v1/{path}/team")
    await http.put(f"/v1/{path}/team", {k: v for k, v in read.items() if k != key} | {"Description": "new"})
    after = await http.get(f"/v1/{path}/team")
    assert (after[key], after["Description"]) == (True, "new") and after["Hash"] != read["Hash"]
    await http.put(f"/v1/{path}/team", {key: False})
    assert not (await http.get(f"/v1/{path}/team"))[key]


@pytest.mark.parametrize("allowed", [None, [], ["gpu"]])
async def test_no_allowed_pool_differs_from_all(http, allowed):
    await http.put("/v1/namespace", {"name": "team", "NodePoolConfiguration": {"Allowed": allowed}})
    assert (await http.get("/v1/namespace/team"))["NodePoolConfiguration"]["Allowed"] == allowed


async def test_what_cannot_be_honoured_is_refused(http):
    for path, body in (
        ("namespace", {"Name": "a", "VaultConfiguration": {"Denied": ["x"]}}),
        ("namespace/b", {"Name": "a"}),
        ("node/pools", {"Name": "a", "NodeIdentityTTL": "1h"}),
        (
            "quota",
            {"Name": "a", "Limits": [{"Region": "global", "RegionLimit": {"Storage": {"VariablesMB": 1}}}]},
        ),
    ):
        assert (await http.refusal("PUT", f"/v1/{path}", body))[0] == 400, path
    assert [each["Name"] for each in await http.get("/v1/namespaces")] == ["default"]


async def test_a_pool_in_use_is_refused_with_the_words_on_which_terraform_retries(kit, http):
    await http.put("/v1/node/pools", {"Name": "purge"})
    await kit.run_and_settle(make_job(node_pool="purge"))
    assert [each["ID"] for each in await http.get("/v1/node/pool/purge/jobs")] == ["web"]
    assert await http.refusal("DELETE", "/v1/node/pool/purge") == (
        500,
        'node pool "purge" has non-terminal jobs',
    )
    await kit.node(node_pool="purge")
    assert await http.refusal("DELETE", "/v1/node/pool/purge") == (500, 'node pool "purge" has nodes')


async def test_the_usage_of_a_quota_is_under_the_hash_of_its_limit(kit, http):
    await kit.node()
    await http.put("/v1/quota", {"Name": "q", "Limits": [{"Region": "global", "RegionLimit": {"CPU": 500}}]})
    await http.put("/v1/namespace/default", {"Quota": "q"})
    await kit.run_and_settle(make_job())
    [limit] = (await http.get("/v1/quota/q"))["Limits"]
    assert (await http.get("/v1/quota/usage/q"))["Used"][limit["Hash"]]["RegionLimit"]["CPU"] == 100
