"""Tasks get their tokens, secrets, certificates and database passwords from a real Vault."""

import json
import os
import re
import shutil
import signal
import socket
import subprocess
import urllib.error
import urllib.request

import pytest

from tests.interop.conftest import installed
from tests.support.harness import LIMIT_S, wait_for
from tests.support.jobs import pid_of, service, with_pid
from tests.support.vaultkit import CONFIG, Task, key_line, leaks, shop, template, verify

pytestmark = pytest.mark.long

DB, MAIL = "planted-password-of-db", "planted-password-of-mail"
ROLE = "auth/jwt-nomad/role/nomad-workloads"
MORE_RIGHTS = """
path "old.example/mail" { capabilities = ["read"] }
path "pki/issue/web" { capabilities = ["update"] }
path "database/creds/app" { capabilities = ["read"] }
"""
CREDS = '{{ with secret "database/creds/app" }}{{ .Data.username }} {{ .Data.password }}{{ end }}'
#: notes each SIGHUP, and runs until it is stopped.
COUNTS = with_pid("trap 'echo >> secrets/signals' HUP; while :; do sleep 0.1; done")


def free_port():
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return probe.getsockname()[1]


class Vault:
    """A development server; a call goes to its API with the root token."""

    def __init__(self, start):
        self.url = f"http://127.0.0.1:{free_port()}"
        options = ("-dev-no-store-token", "-dev-root-token-id=root", f"-dev-listen-address={self.url[7:]}")
        program = start("vault", "server", "-dev", *options)
        wait_for("Vault", lambda: "Development mode should NOT" in program.log(), detail=program.log)
        self.kill = program._process.kill
        self._key = re.search(r"Unseal Key: (\S+)", program.log())[1]

    def __call__(self, path, method="", **body):
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(
            f"{self.url}/v1/{path}", data, {"X-Vault-Token": "root"}, method=method or None
        )
        try:
            with urllib.request.urlopen(request, timeout=LIMIT_S) as response:
                return json.loads(response.read() or "{}")
        except urllib.error.HTTPError as error:
            with error:
                raise AssertionError(f"{path}: {error.read()}") from None

    def seal(self):
        self("sys/seal", "PUT")

    def unseal(self):
        self("sys/unseal", key=self._key)

    def role(self, **changes):
        self(ROLE, role_type="jwt", **changes)


@pytest.fixture
def vault(start):
    return Vault(start)


@pytest.fixture
def agent(vault, make_agent, tmp_path):
    """An agent that keeps its data, and a Vault that the script of `encamp setup vault` has prepared for it."""
    block = f'vault {{\nenabled = true\naddress = "{vault.url}"\n}}\n'
    agent, port = make_agent(block + CONFIG, dev=False), free_port()
    agent.config.write_text(agent.config.read_text().replace("http = 0", f"http = {port}"))
    agent.start()
    script = agent.run("setup", "vault", "-jwks-url", f"http://127.0.0.1:{port}/.well-known/jwks.json").stdout
    env = {"PATH": os.defpath, "HOME": str(tmp_path), "VAULT": str(installed("vault"))}
    done = subprocess.run(
        ["/bin/sh"], input=script, env=env | {"VAULT_ADDR": vault.url, "VAULT_TOKEN": "root"},
        text=True, capture_output=True, timeout=LIMIT_S, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    vault("sys/policies/acl/more", policy=MORE_RIGHTS)
    vault.role(token_policies=["nomad-workloads", "more"])
    return agent


@pytest.fixture
def users(vault, tmp_path):
    """A Redis whose users Vault creates, and a function that says whether a password works."""
    port, program = free_port(), shutil.which("redis-server") or installed("redis-server")

    def works(creds):
        with socket.create_connection(("127.0.0.1", port), LIMIT_S) as connection:
            connection.sendall(f"AUTH {creds}\r\n".encode())
            return connection.recv(100).startswith(b"+OK")

    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    options = ["--bind", "127.0.0.1", "--port", str(port), "--save", "", "--requirepass", "admin"]
    with subprocess.Popen([program, *options], cwd=tmp_path, stdout=subprocess.DEVNULL) as process:
        try:
            wait_for("Redis", listens)
            vault("sys/mounts/database", type="database")
            vault("database/config/redis", plugin_name="redis-database-plugin", host="127.0.0.1", port=port,
                  username="default", password="admin", allowed_roles="*")  # fmt: skip
            vault("database/roles/app", db_name="redis", creation_statements='["+@read"]')
            yield works
        finally:
            process.kill()


def run(agent, *blocks, name="shop"):
    agent.run("job", "run", "-detach", agent.job(service(name, args=COUNTS, task="\n".join(blocks))))
    return Task(agent, name)


def test_the_job_that_runs_without_vault_runs_with_it_and_its_secrets_appear_nowhere(vault, agent):
    vault("secret/data/default/shop/db", data={"password": DB})
    vault("sys/mounts/old.example", type="kv")
    vault("old.example/mail", password=MAIL, ttl="2s")
    vault("sys/mounts/pki", type="pki")
    root = vault("pki/issuers/generate/root" + "/internal", common_name="root", ttl="24h", key_type="ec")[
        "data"
    ]["certificate"]
    vault("pki/roles/web", allowed_domains="example.com", allow_subdomains=True, key_type="ec")
    agent.run("var", "put", "-job", "shop", "old.example/mail", "password=never read")
    agent.run("job", "run", agent.job(shop()))
    task = Task(agent, "shop")
    seen = task.until("the task", task.environment)
    assert [seen[each] for each in ("V2", "SHORT", "FROM_BLOCK", "V1", "LISTED")] == [DB, DB, DB, MAIL, "db"]
    token, certificate = seen["VAULT_TOKEN"], task.read("cert.pem")
    assert task.read("vault_token") == token
    assert vault("auth/token/lookup", token=token)["data"]["meta"]["nomad_job_id"] == "shop"
    verify(certificate, task.read("key.pem"), root)
    verify(task.read("both.pem"), task.read("both.pem"), root)

    pid = pid_of(agent, "shop")
    vault("old.example/mail", password=f"{MAIL}2", ttl="2s")
    task.until("the new password", lambda: task.environment()["V1"] == f"{MAIL}2")
    assert (task.environment()["VAULT_TOKEN"], task.read("cert.pem")) == (token, certificate)
    assert len(vault("pki/certs?list=true")["data"]["keys"]) == 3, (
        "the root, and one each for secret and pkiCert"
    )

    os.kill(wait_for("its pid", lambda: (now := pid_of(agent, "shop")) != pid and now), signal.SIGUSR1)
    task.event("[secret]")
    assert leaks(agent, task, [DB, MAIL, token, key_line(task.read("key.pem"))]) == []


def test_a_password_is_renewed_and_replaced_and_outlives_a_killed_agent_and_a_sealed_vault(
    vault, agent, users
):
    vault.role(token_period=60)
    vault("database/roles/app", default_ttl=20, max_ttl=30)
    task = run(agent, "vault {}", template("creds", CREDS, 'change_mode = "signal"'))
    first = task.until("a password", lambda: task.read("creds"))
    wait_for("the task", lambda: agent.running("shop"))
    pid, token = pid_of(agent, "shop"), task.read("vault_token")
    (lease,) = vault("sys/leases/lookup/database/creds/app?list=true")["data"]["keys"]

    def renewal():
        return vault("sys/leases/lookup", lease_id=f"database/creds/app/{lease}")["data"]["last_renewal"]

    before = task.until("a renewal", renewal)
    agent.kill()
    agent.start()
    task.until("a renewal by the new agent", lambda: renewal() != before)
    assert task.read("creds") == first and users(first) and not task.read("signals")

    second = task.until("the next password", lambda: (now := task.read("creds")) != first and now)
    assert users(second) and users(first), "the new password comes before the old one ends"
    task.event("SIGHUP sent")
    task.until("the end of the first password", lambda: not users(first))

    vault.seal()
    task.event("Vault is sealed")
    agent.kill()
    agent.start()
    vault.unseal()
    third = task.until("a password after the seal", lambda: (now := task.read("creds")) != second and now)
    assert users(third)
    assert (pid_of(agent, "shop"), task.read("vault_token")) == (pid, token)
    assert leaks(agent, task, [token, *(each.split()[1] for each in (first, second, third))]) == []


def test_a_new_token_brings_new_passwords_whatever_the_change_mode(vault, agent, users):
    vault.role(token_period=4)
    vault("database/roles/app", default_ttl=600, max_ttl=600)
    creds = template("creds", CREDS, 'change_mode = "noop"') + template(
        "token", '{{ env "VAULT_TOKEN" }}', 'change_mode = "noop"'
    )
    tasks = {
        mode: run(agent, f'vault {{ change_mode = "{mode}" }}', creds, name=mode)
        for mode in ("noop", "signal", "restart")
    }
    for mode, task in tasks.items():
        task.event("Started")
        pid, token, first = pid_of(agent, mode), task.read("vault_token"), task.read("creds")
        vault("auth/token/revoke", token=token)
        said = task.event("Vault: new Vault token acquired")
        assert said.startswith({"noop": "Vault", "signal": "Signaling", "restart": "Restart"}[mode])
        task.until(
            "a new password", lambda t=task, old=first: t.read("creds") != old and users(t.read("creds"))
        )
        task.until(
            "the token in its template",
            lambda t=task, old=token: t.read("token") == t.read("vault_token") != old,
        )
        task.until("its change_mode", lambda m=mode, old=pid: (pid_of(agent, m) != old) == (m == "restart"))


def test_a_new_token_with_a_new_password_restarts_the_task_once(vault, agent, users):
    vault.role(token_period=4)
    vault("database/roles/app", default_ttl=600, max_ttl=600)
    script = with_pid("cat secrets/creds >> secrets/starts; exec sleep 300")
    agent.run(
        "job", "run", agent.job(service("shop", args=script, task="vault {}\n" + template("creds", CREDS)))
    )
    task = Task(agent, "shop")
    first = task.until("its first start", lambda: task.read("starts"))
    vault("auth/token/revoke", token=task.read("vault_token"))
    task.until("its next start", lambda: task.read("starts") != first)
    token = task.read("vault_token")
    task.until("a renewal", lambda: vault("auth/token/lookup", token=token)["data"].get("last_renewal"))
    assert [users(each) for each in task.read("starts").splitlines()] == [False, True]


def test_a_token_is_replaced_before_its_maximum_age(vault, agent):
    vault.role(token_period=0, token_ttl=8, token_max_ttl=10)
    task = run(agent, 'vault { change_mode = "noop" }')
    first = task.until("a token", lambda: task.read("vault_token"))
    task.until("the next token", lambda: task.read("vault_token") != first)
    assert vault("auth/token/lookup", token=first)


def test_the_events_tell_a_wrong_role_from_a_missing_and_a_forbidden_secret(vault, agent):
    vault("secret/data/default/other/db", data={"password": DB})
    wrong = run(agent, 'vault { role = "nosuch" }', name="wrong")
    reads = '{{ with secret "secret/data/default/%s/db" }}{{ .Data.data | toJSON }}{{ else }}never{{ end }}'
    missing = run(agent, "vault {\nenv = false\ndisable_file = true\n}", template("a", reads % "shop"))
    forbidden = run(agent, "vault {}", template("a", reads % "other"), name="third")
    assert 'role "nosuch" could not be found' in wrong.event("Setup Failure")
    assert "it does not exist in Vault" in missing.event("Missing: secret")
    assert "permission denied" in forbidden.event("Missing: secret")
    vault("secret/data/default/shop/db", data={"port": 5432, "hosts": ["a", 1]})
    assert json.loads(missing.until("the secret", lambda: missing.read("a"))) == {
        "port": 5432,
        "hosts": ["a", 1],
    }
    assert not missing.read("vault_token")


def test_a_task_uses_the_token_of_its_role_itself(vault, agent):
    vault("secret/data/shared", data={"password": DB})
    vault("sys/policies/acl/shared", policy='path "secret/data/shared" { capabilities = ["read"] }')
    vault("auth/jwt-nomad/role/own", role_type="jwt", user_claim="sub", bound_audiences=["vault.io"],
          bound_claims={"vault_role": "own"}, token_policies=["shared"], token_type="batch")  # fmt: skip
    script = f"{installed('vault')} kv get -address={vault.url} -field=password secret/shared > secrets/got"
    text = service(
        "shop", args=with_pid(f"{script}; exec sleep 300"), task='vault { role = "own" }', memory=512
    )
    agent.run("job", "run", "-detach", agent.job(text))
    task = Task(agent, "shop")
    assert task.until("the secret", lambda: task.read("got")) == DB


def test_a_system_job_outlives_a_vault_that_is_gone_when_the_agent_restarts(vault, agent):
    vault.role(token_period=4)
    vault("secret/data/default/shop/db", data={"password": DB})
    reads = template("a", '{{ with secret "secret/default/shop/db" }}{{ .Data.data.password }}{{ end }}')
    agent.run(
        "job", "run", agent.job(service("shop", args=COUNTS, task=f"vault {{}}\n{reads}", type_="system"))
    )
    task, pid = Task(agent, "shop"), pid_of(agent, "shop")
    vault.kill()
    agent.kill()
    agent.start()
    assert "Connection refused" in task.event("The Vault token cannot be renewed")
    agent.run("job", "eval", "shop")
    assert '"vault.version"' in agent.run("node", "status", "-self", "-json").stdout
    assert (pid_of(agent, "shop"), task.read("a")) == (pid, DB)


def test_import_copies_both_versions_of_the_store_and_an_export_of_consul(
    vault, make_agent, monkeypatch, start, tmp_path
):
    agent = make_agent().start()
    vault("sys/mounts/nomad", type="kv")
    vault("nomad/a/b", password=MAIL)
    for path in ("shop/db", "shop/db/replica", "shop/data/x", "gone", "with space"):
        vault(f"secret/data/{path.replace(' ', '%20')}", data={"password": DB, "port": 5432})
    vault("secret/data/gone", "DELETE")
    monkeypatch.setenv("VAULT_ADDR", vault.url)
    monkeypatch.setenv("VAULT_TOKEN", "root")
    done = agent.run("var", "import", "-vault", "secret", "-json", check=False)
    assert done.returncode == 2 and DB not in done.stdout + done.stderr
    assert {row["Path"]: row["Outcome"] for row in json.loads(done.stdout)} == {
        "secret/gone": "skipped", "secret/with space": "refused",
        **dict.fromkeys(("secret/shop/db", "secret/shop/db/replica", "secret/shop/data/x"), "copied"),
    }  # fmt: skip
    assert agent.json("var", "get", "secret/shop/db")["Items"] == {"password": DB, "port": "5432"}
    again = agent.json("var", "import", "-vault", "secret/data/shop/db", "-json")
    assert [row["Outcome"] for row in again] == ["unchanged"] * 2
    agent.run("var", "import", "-vault", "nomad/", "-job", "shop")
    assert agent.json("var", "get", "vault-nomad/a/b")["Jobs"] == ["shop"]

    ports = {name: free_port() for name in ("http", "server", "serf_lan")} | dict.fromkeys(
        ("dns", "grpc", "serf_wan"), -1
    )
    (tmp_path / "consul.json").write_text(json.dumps({"ports": ports, "disable_update_check": True}))
    program = start("consul", "agent", "-dev", "-bind=127.0.0.1", "-config-file=consul.json")
    wait_for("Consul", lambda: "cluster leadership acquired" in program.log(), detail=program.log)

    def consul(*words):
        env = {"CONSUL_HTTP_ADDR": f"127.0.0.1:{ports['http']}", "CHECKPOINT_DISABLE": "1"}
        return subprocess.run(
            [installed("consul"), "kv", *words], env=env, capture_output=True, text=True, check=True
        ).stdout

    for key, value in (("app/db/host", "wärme\n"), ("app/db/empty", ""), ("app/", "")):
        consul("put", key, value)
    agent.run("var", "import", "-consul", "-", stdin=consul("export"))
    assert agent.json("var", "get", "app/db")["Items"] == {"host": "wärme\n", "empty": ""}
