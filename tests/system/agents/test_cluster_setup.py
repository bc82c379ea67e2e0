"""`cluster init`, `join`, `invite` and `status` on machines that share nothing but a network and pasted lines."""

import json
import re
import shutil
import socket
import sys
import time

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from contrib.cluster import local
from tests.released.sources import unpack
from tests.support.harness import wait_for
from tests.support.ingress import on
from tests.support.jobs import service
from tests.support.loginkit import signed
from tests.support.members import (
    ENCAMP,
)

pytestmark = [pytest.mark.root, pytest.mark.timeout(400)]
BATCH = service("once", type_="batch", args='["-c", "echo done"]')


def test_three_servers_and_a_user_who_continues_when_one_dies(machines):
    first, second, third, user = machines
    said = first.set_up("init")
    first.as_root("acl", "policy", "apply", "web", "-", stdin='namespace "default" { policy = "write" }')
    user.run(*first.as_root("cluster", "invite", "alice", "-policy", "web").split()[1:])
    for each in (second, third):
        token = first.token("-role", "server")
        assert "as a server" in each.set_up("join", token)
    for each, words in ((first, ["init"]), (third, ["join", token])):
        before = each.files(), each.agent()
        assert "nothing was changed" in each.set_up(*words) and (each.files(), each.agent()) == before
    assert "used up" in user.set_up("join", token, code=1) and not user.dir.exists()
    assert first.as_root("operator", "audit").count("JoinToken.Redeem") == 2

    (user.home / "ca.pem").write_text(first.as_root("cluster", "ca"))
    curl = ("curl", "-sS", "--noproxy", "*", "--cacert", "ca.pem")
    for path in ("status/leader", "agent/health", "regions", "services", "namespaces", "operator/ca"):
        assert (
            user.shell(*curl, "-o/dev/null", "-w%{http_code}", f"https://{second.ip}:4646/v1/{path}") == "403"
        )
    link = json.dumps({"OneTimeSecretID": re.search(r"ott=(\S+)", said)[1]})
    assert "management" in first.shell(
        *curl[:4], "-XPUT", "-d", link, "http://127.0.0.1:4646/v1/acl/token/onetime/exchange"
    )
    assert "ott=" in first.run("ui", "-show-url", "-context", "admin")

    wait_for("three voters", lambda: "survives 1 more failure" in first.status(), 120, first.status)
    # the invitation has named one server; this command learns of the others
    user.run("job", "run", "-", stdin=BATCH)
    assert "any of several servers" in user.run("node", "drain", "-enable", "-self", code=1)
    first.net.cut(first.ip)
    user.run("job", "run", "-detach", "-", stdin=BATCH.replace("once", "later"))
    assert "later" in user.run("operator", "api", "/v1/jobs")
    wait_for("the loss", lambda: "m1 does not respond" in second.status(), 60, second.status)
    third.agent().kill()
    wait_for("no quorum", lambda: "there is no leader" in second.status(), 60, second.status)


def test_a_server_serves_routes_like_the_first_unless_its_ports_are_taken(machines):
    first, second, third, _ = machines

    def grants_ingress(*words):
        made = json.loads(first.as_root("cluster", "token", "-json", *words))
        return made["JoinToken"]["Ingress"]

    first.set_up("init")
    assert not grants_ingress() and not grants_ingress("-role", "server", "-ingress=false")
    token = first.token("-role", "server", "-uses", "2")
    assert "It is an ingress node" in second.set_up("join", token)
    with on(third, lambda: socket.create_server(("", 443))):
        said = third.set_up("join", token, code=None)
    assert "as a server" in said and "will not serve routes, as it cannot listen on port 443" in said
    serving = json.loads(first.as_root("ingress", "status", "-json"))["Nodes"]
    assert {node["Name"]: node["Approved"] for node in serving} == {"m1": True, "m2": True}

    for name in ("m1", "m2"):
        first.as_root("ingress", "approve", "-revoke", name)
    assert not grants_ingress("-role", "server") and grants_ingress("-role", "server", "-ingress")


def test_a_failed_join_names_its_cause_and_leaves_nothing(machines):
    first, new, *_ = machines
    first.set_up("init")
    token = first.token("-role", "server")

    def refusal(text=token):
        said = new.set_up("join", text, code=1)
        assert not new.dir.exists()
        return said

    for at, protocol, port in ((new, "tcp", 4650), (new, "udp", 4648), (first, "tcp", 4648)):
        first.net.block(at.ip, protocol, port)
    said = refusal()
    assert f"machine at {new.ip}:4650" in said and "UDP" in said and f"server at {first.ip}:4648" in said
    first.net.block(first.ip, "tcp", 4647)
    assert "firewall" in refusal()
    first.net.heal()
    assert "has expired" in refusal(first.token("-ttl", "1ms")) and "incomplete" in refusal(token[:-2])
    assert "0 of 1" in first.as_root("cluster", "token", "-list")

    # the server role has begun to register when the node role fails
    new.add_settings('client { state_dir = "/proc/none" }')
    assert "/proc/none" in new.set_up("join", first.token("-role", "server"), code=1)
    assert [each.name for each in new.dir.rglob("*")] == ["config", "more.hcl"]
    assert "m2" not in first.as_root("server", "members")
    shutil.rmtree(new.dir)

    first.agent().kill()
    (first.dir / "data").rename(first.home / "lost")
    assert "is missing" in first.set_up("init", code=1)
    assert "bootstrap_expect = 0" in (first.dir / "config/encamp.hcl").read_text()
    first.dir = first.home / "other"
    first.set_up("init")
    assert "another cluster" in refusal()
    assert "JoinToken.Check" not in first.as_root("operator", "audit")


def test_a_node_has_no_reusable_secret_and_can_join_again_after_a_revocation(machines):
    first, node, *_ = machines
    token = re.search(r"encamp-token-\S+", first.set_up("init"))[0]
    assert "in the pool default" in node.set_up("join", "-", stdin=token)
    assert re.fullmatch(r"encamp-server-\S+\n", (node.dir / "config/node.key").read_text())
    assert "nothing was changed" in node.set_up("join", token)
    assert "token is for a server" in node.set_up("join", first.token("-role", "server"), code=1)
    identity = (node.dir / "data/client/identity.json").read_text()
    first.as_root("operator", "keys", "revoke", json.loads(identity)["node_id"])
    first.as_root("cluster", "token", "-revoke", token)
    assert "was revoked" in node.set_up("join", token, code=1)
    assert "as a node" in node.set_up("join", first.token())
    assert (node.dir / "data/client/identity.json").read_text() == identity
    wait_for("both nodes", lambda: "2 nodes ready" in first.status(), 60, first.status)


CLIENT = """
import http.client, ssl, sys, time
context, seen, until = ssl.create_default_context(cafile="ca.pem"), set(), time.monotonic() + 100
while len(seen) < 4 and time.monotonic() < until:
    connection = http.client.HTTPSConnection(sys.argv[1], 4646, context=context, timeout=30)
    connection.request("GET", "/v1/acl/auth-methods")
    seen.add(connection.sock.getpeercert()["serialNumber"])
    assert connection.getresponse().status == 200
    connection.close()
    time.sleep(0.01)
print(len(seen))
"""


def test_certificates_are_renewed_under_steady_requests_and_follow_a_new_ca(machines):
    first, user, *_ = machines
    first.add_settings('tls { auto_ttl = "12s" }')
    first.set_up("init")
    (user.home / "ca.pem").write_text(first.as_root("cluster", "ca"))
    assert user.shell(sys.executable, "-c", CLIENT, first.ip) == "4\n"
    assert "encamp_certificate_remaining_seconds" in first.as_root("operator", "metrics")
    first.as_root("operator", "snapshot", "save", "before.snap")
    rotated = first.as_root("cluster", "ca", "-rotate")
    assert "Restored" in first.as_root("operator", "snapshot", "restore", "-yes", "before.snap")
    assert first.as_root("cluster", "ca") == rotated
    wait_for(
        "the old CA to end",
        lambda: "is not valid" in first.run("job", "status", "-context", "admin", code=None),
    )
    user.run("context", "import", "-", stdin=first.as_root("cluster", "invite", "me", "-management"))
    assert "m1" in user.run("node", "status")


def test_a_login_replaces_the_dead_token_of_a_context(machines):
    first, user, *_ = machines
    first.set_up("init")
    key = ec.generate_private_key(ec.SECP256R1())
    public = key.public_key().public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()
    config = json.dumps({"JWTValidationPubKeys": [public], "SigningAlgs": ["ES256"], "BoundAudiences": ["e"]})
    first.as_root(
        *"acl auth-method create -name ci -type JWT -max-token-ttl 1h -token-locality local -config".split(),
        config,
    )
    first.as_root(*"acl binding-rule create -auth-method ci -bind-type management -selector *".split())
    user.run("context", "import", first.as_root("cluster", "invite", "team", "-login"))
    assert "needs a token" in user.run("node", "status", code=1)
    user.run("context", "set", "encamp", "-token", "deleted")
    proof = signed({"sub": "a", "aud": "e", "exp": time.time() + 600}, key, "ES256")
    user.run("login", "-save", "-method", "ci", "-login-token", proof)
    assert "m1" in user.run("node", "status")


def test_a_released_cluster_that_was_set_up_by_hand_is_upgraded_and_joined(machines, tmp_path):
    first, server, node, _ = machines
    released = unpack(tmp_path / "released", 6) or pytest.skip("this clone has no history")
    first.run("operator", "keygen", "keys")
    first.add_settings(
        f'name = "m1"\nregion = "west"\ndata_dir = "{first.dir}/data"\nbind_addr = "{first.ip}"\n'
        f'key_file = "{first.home}/keys/cluster.key"\nserver {{\nenabled = true\nheartbeat_grace = "1m"\n}}\n'
    )

    def start(**more):
        words = [*first.net.at(first.ip), *ENCAMP, "agent", "-config", str(first.dir / "config")]
        with (first.home / "log").open("a") as log:
            agent = local.spawn(words, stdout=log, env=first.env | more, cwd=first.home)
        wait_for("a leader", lambda: "1 of 1 voter" in first.status(), 60, first.status)
        return agent

    old = start(PYTHONPATH=str(released))
    old_command = ("env", f"PYTHONPATH={released}", *ENCAMP, "-address", f"ipc://{first.dir}/data/agent.sock")
    first.shell(*old_command, "job", "run", "-detach", "-", stdin=BATCH)
    old.terminate()
    old.wait(60)
    start()
    assert "already has an agent" in first.set_up("init", code=1)
    wait_for("the new level", lambda: "encamp-token-" in first.as_root("cluster", "token", code=None), 60)
    node.set_up("join", first.token())
    server.set_up("join", first.token("-role", "server"))
    written = (server.dir / "config/encamp.hcl").read_text()
    assert re.search('heartbeat_grace += "60s"', written) and not re.search(r"(?m)^(http|acl|tls) ", written)
    wait_for("the waiting job", lambda: "done" in server.as_root("job", "logs", "once", code=None), 60)


def test_a_cluster_on_ipv6(machines):
    first, server, node, user = machines
    for number, each in enumerate(machines, 1):
        each.shell("ip", "address", "add", f"fd46::{number}/64", "dev", "eth0", "nodad")
    first.set_up("init", "-advertise", "fd46::1")
    server.set_up("join", first.token("-role", "server"))
    node.set_up("join", first.token())
    user.run("context", "import", first.as_root("cluster", "invite", "me", "-management"))
    said = user.run("cluster", "status", code=2)
    assert "3 nodes ready" in said and "2 servers reach each other" in said
    assert "https://[fd46::2]:4646" in user.run("context", "list")
