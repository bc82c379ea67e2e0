"""Vault is the OIDC provider of a login, and accepts the identity of a task through OIDC discovery."""

import json
import re
import socket
import sys
import urllib.error
import urllib.request

import pytest

from tests.support.harness import LIMIT_S, wait_for
from tests.support.jobs import service

pytestmark = pytest.mark.long

#: does what Vault's login page does: asks the API for a code, and follows the redirect.
BROWSER = """#!{python}
import json, sys, urllib.parse, urllib.request
query = urllib.parse.urlsplit(sys.argv[1]).query
asking = urllib.request.Request("{url}/v1/identity/oidc/provider/sso/authorize?" + query, None, {headers})
said = json.load(urllib.request.urlopen(asking))
urllib.request.urlopen(urllib.parse.parse_qs(query)["redirect_uri"][0] + "?" + urllib.parse.urlencode(said))
"""


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


@pytest.fixture
def vault(start):
    """Calls the API of a development server, which is at `vault.url`."""
    url = f"http://127.0.0.1:{free_port()}"
    program = start("vault", "server", "-dev", "-dev-root-token-id=root", f"-dev-listen-address={url[7:]}")
    wait_for("Vault", lambda: "Development mode should NOT" in program.log(), detail=program.log)

    def call(path, **body):
        data = json.dumps(body).encode() if body else None
        try:
            request = urllib.request.Request(f"{url}/v1/{path}", data, {"X-Vault-Token": "root"})
            with urllib.request.urlopen(request, timeout=LIMIT_S) as response:
                return json.loads(response.read() or "{}")
        except urllib.error.HTTPError as error:
            with error:
                raise AssertionError(f"{path}: {error.read()}") from None

    call.url = url
    return call


@pytest.mark.parametrize("client_type", ["confidential", "public"])
def test_a_person_logs_in(vault, make_agent, tmp_path, monkeypatch, client_type):
    vault("sys/auth/userpass", type="userpass")
    vault("auth/userpass/users/alice", password="pw")
    alice = vault("auth/userpass/login/alice", password="pw")["auth"]
    vault("identity/group", name="dev", member_entity_ids=[alice["entity_id"]])
    vault("identity/oidc/scope/groups", template='{"groups": {{identity.entity.groups.names}}}')
    callback = f"localhost:{free_port()}"
    uris = [f"http://{callback}/oidc/callback"]
    vault(
        "identity/oidc/client/encamp", redirect_uris=uris, assignments=["allow_all"], client_type=client_type
    )
    client = vault("identity/oidc/client/encamp")["data"]
    vault("identity/oidc/provider/sso", allowed_client_ids=["*"], scopes_supported=["groups"])
    browser, headers = tmp_path / "browser", {"X-Vault-Token": alice["client_token"]}
    browser.write_text(BROWSER.format(python=sys.executable, url=vault.url, headers=headers))
    browser.chmod(0o700)
    monkeypatch.setenv("BROWSER", str(browser))

    agent = make_agent("acl { enabled = true }\naudit { enabled = true }").start()
    config = {
        "OIDCDiscoveryURL": f"{vault.url}/v1/identity/oidc/provider/sso",
        "OIDCClientID": client["client_id"],
        "OIDCClientSecret": client.get("client_secret"),
        "OIDCScopes": ["groups"],
        "AllowedRedirectURIs": uris,
        "ListClaimMappings": {"groups": "groups"},
    }
    agent.run("acl", "policy", "apply", "read", "-", stdin='namespace "default" { policy = "read" }')
    create = "acl auth-method create -name sso -type OIDC -max-token-ttl 1h -token-locality local -default -config -"
    agent.run(*create.split(), stdin=json.dumps(config))
    create = "acl binding-rule create -auth-method sso -bind-type policy -bind-name read -selector"
    agent.run(*create.split(), "dev in list.groups")
    token = agent.json("login", "-json", "-oidc-callback-addr", callback)
    agent.run("job", "status", "-token", token["SecretID"])
    assert agent.run("system", "gc", "-token", token["SecretID"], check=False).returncode == 1
    login, refusal = agent.run("operator", "audit", "-n", "2").stdout.splitlines()
    assert (
        "ACL.OIDCCompleteAuth sso" in login
        and 'refused  System.GarbageCollect by token "OIDC-sso"' in refusal
    )


def test_a_task_logs_in_to_vault(vault, make_agent):
    agent = make_agent("acl { enabled = true }")
    port = free_port()
    issuer = f"http://127.0.0.1:{port}"
    text = re.sub(r"http = 0", f"http = {port}", agent.config.read_text())
    agent.config.write_text(f'{text}server {{ oidc_issuer = "{issuer}" }}\n')
    agent.start()
    agent.run(
        "job", "run", agent.job(service(task='identity {\nname = "vault"\naud = ["vault"]\nfile = true\n}'))
    )
    (file,) = agent.data_dir.glob("alloc/*/t/secrets/nomad_vault.jwt")
    vault("sys/auth/jwt", type="jwt")
    vault("auth/jwt/config", oidc_discovery_url=issuer, bound_issuer=issuer)
    vault("auth/jwt/role/web", role_type="jwt", user_claim="nomad_job_id", bound_audiences=["vault"],
          claim_mappings={"nomad_task": "task"})  # fmt: skip
    assert vault("auth/jwt/login", role="web", jwt=file.read_text())["auth"]["metadata"]["task"] == "t"
