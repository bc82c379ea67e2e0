"""`encamp login`, the commands for auth methods and binding rules, and `operator audit`."""

import http.client
import json
import socket
from contextlib import closing

import pytest

from daemon.api import catalog as api
from daemon.cli.commands.operator import audit as operator_audit
from daemon.model.security.acl import Token
from daemon.model.security.login import AuthConfig, AuthMethod, AuthMethodStub, BindingRule
from daemon.server.audit.entries import line

METHODS = (AuthMethodStub(name="ci"), AuthMethodStub(name="sso", type="OIDC", default=True))
TOKEN = api.TokenResponse(token=Token(accessor_id="a", secret_id="s3"))


def test_a_jwt_login_sends_no_acl_token(agent, encamp, monkeypatch, tmp_path):
    monkeypatch.setenv("ENCAMP_TOKEN", "expired")
    agent.on(api.AUTH_METHOD_LIST, api.AuthMethodListResponse(auth_methods=METHODS))
    agent.on(api.LOGIN, TOKEN)
    (tmp_path / "jwt").write_text("a.b.c\n")
    result = encamp("login", "-method", "ci", "-login-token", f"@{tmp_path}/jwt", "-json")
    assert json.loads(result.out)["SecretID"] == "s3" and agent.called(api.LOGIN)[0].login_token == "a.b.c"
    assert not any(request.token for _, request in agent.calls)
    assert "needs -login-token" in encamp("login", "-method", "ci").err
    assert "one of: ci, sso" in encamp("login", "-method", "x").err


@pytest.mark.parametrize(("query", "said"), [("code=c1", "s3"), ("error=access_denied", "access_denied")])
def test_an_oidc_login_waits_for_the_redirect_with_its_state(agent, encamp, monkeypatch, query, said):
    agent.on(api.AUTH_METHOD_LIST, api.AuthMethodListResponse(auth_methods=METHODS))
    agent.on(api.OIDC_AUTH_URL, api.AuthUrlResponse(auth_url="https://idp.test/?state=st"))
    agent.on(api.OIDC_COMPLETE, TOKEN)

    def browser(url):
        for each in ("state=other&code=c0", f"state=st&{query}"):
            with closing(http.client.HTTPConnection(address, timeout=60)) as connection:
                connection.request("GET", f"/oidc/callback?{each}")
                connection.getresponse().read()

    monkeypatch.setattr("daemon.cli.commands.login.open_browser", browser)
    # a socket that is bound and does not listen reserves the port
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{reserved.getsockname()[1]}"
        result = encamp("login", "-oidc-callback-addr", address)
    assert said in result.out + result.err and "https://idp.test/?state=st" in result.err
    (first,) = agent.called(api.OIDC_AUTH_URL)
    assert first.redirect_uri == f"http://{address}/oidc/callback"
    completed = [(each.code, each.state, each.client_nonce) for each in agent.called(api.OIDC_COMPLETE)]
    assert completed == ([] if result.code else [("c1", "st", first.client_nonce)])


def test_the_json_of_a_method_can_be_read_again_and_an_update_keeps_the_rest(agent, encamp):
    agent.on(api.AUTH_METHOD_PUT, lambda request: api.AuthMethodResponse(auth_method=request.auth_method))
    create = (
        "acl",
        "auth-method",
        "create",
        "-name=ci",
        "-type=jwt",
        "-max-token-ttl=5m",
        "-token-locality=local",
    )
    config = (
        '{"jwksurl": "https://k.test", "BoundIssuer": "me", "ClockSkewLeeway": "-1s", "OIDCScopes": null}'
    )
    result = encamp(*create, "-default", "-json", "-config", config)
    shown = json.loads(result.out)
    assert shown["MaxTokenTTL"] == "5m0s"
    assert "JWKSURL" in encamp(*create, "-default", "-config", json.dumps(shown["Config"])).out
    expected = AuthConfig(jwks_url="https://k.test", bound_issuer=("me",), clock_skew_leeway_ns=-(10**9))
    method = AuthMethod(name="ci", default=True, max_token_ttl_ns=300 * 10**9, config=expected)
    assert [each.auth_method for each in agent.called(api.AUTH_METHOD_PUT)] == [method, method]
    assert 'did you mean "BoundAudiences"' in encamp(*create, "-config", '{"BoundAudience": ["a"]}').err
    agent.on(api.AUTH_METHOD_GET, api.AuthMethodResponse(auth_method=method))
    for option, is_default in (("-token-locality=global", True), ("-default=false", False)):
        assert encamp("acl", "auth-method", "update", option, "ci").code == 0
        sent = agent.called(api.AUTH_METHOD_PUT)[-1].auth_method
        assert (sent.default, sent.config) == (is_default, expected)


def test_an_update_of_a_rule_keeps_its_selector(agent, encamp):
    rule = BindingRule(id="r", auth_method="ci", selector="a in list.b", bind_name="dev")
    agent.on(api.BINDING_RULE_GET, api.BindingRuleResponse(binding_rule=rule))
    agent.on(api.BINDING_RULE_PUT, lambda request: api.BindingRuleResponse(binding_rule=request.binding_rule))
    shown = json.loads(encamp("acl", "binding-rule", "update", "-bind-type", "management", "-json", "r").out)
    assert (shown["Selector"], shown["BindType"], shown["BindName"]) == ("a in list.b", "management", "")


def test_audit_lines_are_merged_and_followed(agent, encamp, monkeypatch):
    def server(name, *seconds):
        asked = {"rpc": "Job.Register", "node_meta": {"name": name}}
        payloads = (
            (at, {"request": asked | {"object": f"j{at}"}, "response": {"status_code": 200}})
            for at in seconds
        )
        lines = tuple(line(payload, "id", at * 10**9).strip() for at, payload in payloads)
        return api.AuditLines(server_id=name, name=name, lines=lines, cursor=f"{name}-end")

    def pause(seconds):
        if agent.called(api.AUDIT_READ)[-1].after:
            raise KeyboardInterrupt

    first = (server("a", 1, 4), server("b", 2, 3), api.AuditLines(server_id="c", name="c", problem="down"))
    agent.on(
        api.AUDIT_READ, lambda asked: api.AuditResponse(servers=(server("c", 5),) if asked.after else first)
    )
    result = encamp("operator", "audit", "-n", "3")
    assert [each.split()[1:5:3] for each in result.out.splitlines()] == [
        ["b", "j2"],
        ["b", "j3"],
        ["a", "j4"],
    ]
    assert result.code == 1 and "server c are missing: down" in result.err
    monkeypatch.setattr(operator_audit, "sleep", pause)
    result = encamp("operator", "audit", "-f", "-n", "1", "-json")
    assert [json.loads(each)["payload"]["request"]["object"] for each in result.out.splitlines()] == [
        "j4",
        "j5",
    ]
    assert agent.called(api.AUDIT_READ)[-1].after == {"a": "a-end", "b": "b-end"}
