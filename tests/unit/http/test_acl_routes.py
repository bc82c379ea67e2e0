"""The routes below /v1/acl."""

import pytest

from daemon.api.access import Role
from daemon.server.endpoints.security.acl_tokens import LIFETIME_S
from tests.support.aclkit import WITH_ACLS
from tests.support.httpkit import HttpKit
from tests.support.serverkit import Kit

RULES = """
namespace "a" {
  capabilities = ["list-jobs"]
  variables {
    path "p" { capabilities = ["read"] }
  }
}
node { policy = "read" }
"""


@pytest.fixture
async def kit():
    kit = await Kit(WITH_ACLS).start()
    await kit.until("the feature level", lambda: kit.server.context.state.feature_level > 2)
    yield kit
    await kit.close()


async def test_without_acls_the_routes_say_so():
    kit = await Kit().start()
    try:
        assert await HttpKit(kit).refusal("GET", "/v1/acl/tokens") == (400, "ACL support disabled")
    finally:
        await kit.close()


async def test_policies_roles_and_tokens_can_be_read_and_written_back(kit):
    api = HttpKit(kit)
    await api.put("/v1/acl/policy/p", {"Name": "p", "Rules": RULES})
    policy = await api.get("/v1/acl/policy/p")
    variables = {"Paths": [{"PathSpec": "p", "Capabilities": ["read"]}]}
    assert policy["RulesJSON"]["Namespaces"] == [
        {"Name": "a", "Policy": "", "Capabilities": ["list-jobs"], "Variables": variables}
    ]
    assert policy["RulesJSON"]["Node"]["Policy"] == "read"
    assert "x-encamp-warnings" not in (await api.send("PUT", "/v1/acl/policy/p", policy)).headers
    role = await api.put("/v1/acl/role", {"Name": "r", "Policies": [{"Name": "p"}]})
    renamed = await api.put(f"/v1/acl/role/{role['ID']}", {"Name": "s", "Policies": [{"Name": "p"}]})
    assert renamed["ID"] == role["ID"] and renamed["Hash"] != role["Hash"]
    token = await api.put("/v1/acl/token", {"Roles": [{"Name": "s"}], "ExpirationTTL": "1h"})
    assert (token["ExpirationTTL"], token["Policies"]) == ("1h0m0s", [])
    path = f"/v1/acl/token/{token['AccessorID']}"
    after = await api.put(path, token | {"Name": "new"})
    assert (after["Name"], after["SecretID"], after["ExpirationTime"]) == (
        "new",
        token["SecretID"],
        token["ExpirationTime"],
    )
    assert token["SecretID"] not in (await api.send("GET", "/v1/acl/tokens")).text
    assert await api.get("/v1/acl/tokens?global=true") == []
    checked = await api.get("/v1/acl/check?operation=Job.List&namespace=a", token=token["SecretID"])
    assert checked["Verdicts"][0]["Allowed"]
    assert (await api.refusal("PUT", "/v1/acl/token", {"Policies": ["p"], "ExpirationTTL": [1]}))[0] == 400
    await api.delete(path)
    assert await api.refusal("GET", path) == (404, "ACL token not found")


async def test_an_update_of_an_auth_method_or_rule_keeps_what_it_leaves_empty(kit):
    api, config = (
        HttpKit(kit),
        {
            "JWKSURL": "https://keys.example",
            "BoundAudiences": ["a"],
            "ExpirationLeeway": "1m",
            "ClaimMappings": {"team": "team"},
        },
    )
    await api.put("/v1/acl/auth-method", {"Name": "m", "Type": "JWT", "MaxTokenTTL": "1h", "Config": config})
    method = await api.put(
        "/v1/acl/auth-method/m", {"Name": "m", "Type": "", "MaxTokenTTL": "2h", "Config": None}
    )
    assert (method["MaxTokenTTL"], method["Config"]["ExpirationLeeway"]) == ("2h0m0s", "1m0s")
    given = {"AuthMethod": "m", "Selector": 'value.team == "a"', "BindType": "policy", "BindName": "p"}
    path = f"/v1/acl/binding-rule/{(await api.put('/v1/acl/binding-rule', given))['ID']}"
    rule = await api.put(path, {"BindName": "q", "BindType": ""})
    assert {key: rule[key] for key in given} == given | {"BindName": "q"}
    assert [each["Name"] for each in await HttpKit(kit, Role.HTTP).get("/v1/acl/auth-methods")] == ["m"]


async def test_a_one_time_secret_works_once_and_for_a_short_time(kit, monkeypatch):
    api = HttpKit(kit, Role.HTTP)
    token = (await api.put("/v1/acl/bootstrap"))["SecretID"]

    async def create():
        return (await api.put("/v1/acl/token/onetime", token=token))["OneTimeToken"]["OneTimeSecretID"]

    async def exchange(secret):
        return await api.send("PUT", "/v1/acl/token/onetime/exchange", {"OneTimeSecretID": secret})

    assert (await api.refusal("PUT", "/v1/acl/token/onetime"))[0] == 403
    replaced, secret = await create(), await create()
    assert (await exchange(secret)).json["Token"]["SecretID"] == token
    late = await create()
    now_s = kit.server.context.clock.mono_s
    monkeypatch.setattr(kit.server.context.clock, "mono_s", lambda: now_s() + LIFETIME_S)
    assert [(await exchange(each)).status for each in (replaced, secret, late, "")] == [403] * 4
