"""A job that was written for Vault, on an agent without one."""

import os
import re
import signal

from daemon.node.disk import memory
from daemon.node.disk.layout import AllocLayout
from tests.support.harness import wait_for
from tests.support.jobs import pid_of
from tests.support.vaultkit import CONFIG, NAME, Task, key_line, leaks, shop, verify

DB, MAIL = "planted-password-of-db", "planted-password-of-mail"


def test_the_printed_commands_let_it_run_and_its_secrets_appear_nowhere(make_agent):
    agent = make_agent(CONFIG, dev=False).start()
    submitted = agent.run("job", "run", "-detach", agent.job(shop()))
    assert sorted(re.findall(r": (encamp va.*)", submitted.stdout + submitted.stderr)) == [
        "encamp var put -job shop old.example/mail KEY=VALUE",
        "encamp var put secret/default/shop/db KEY=VALUE",
        f"encamp vault grant -job shop -name {NAME} -name 127.0.0.1 shop pki/issue/web",
    ]
    task = Task(agent, "shop")
    task.event("to create it: encamp var put secret/default/shop/db KEY=VALUE")
    agent.run("var", "put", "secret/default/shop/db", f"password={DB}")
    agent.run("var", "put", "old.example/mail", f"password={MAIL}")
    agent.run("vault", "grant", "-name", "*.example.com", "shop", "pki/issue/web")
    waits = task.event("may not have a certificate for 127.0.0.1;")
    assert "encamp var get old.example/mail | encamp var put -job shop -" in waits
    agent.run("vault", "grant", "shop", "old.example")
    agent.run(*re.search(r"encamp (vault grant [^)]*)", waits)[1].split())
    seen = task.until("the task", task.environment)
    assert [seen[each] for each in ("V2", "SHORT", "FROM_BLOCK", "V1", "LISTED")] == [DB, DB, DB, MAIL, "db"]
    assert "VAULT_TOKEN" not in seen
    root, certificate = agent.run("vault", "ca", "pki").stdout, task.read("cert.pem")
    assert task.read("ca.pem") == root.strip()
    verify(certificate, task.read("key.pem"), root)
    verify(task.read("both.pem"), task.read("both.pem"), root)

    agent.kill()
    agent.start()
    agent.run("var", "put", "-force", "old.example/mail", f"password={MAIL}2")
    task.until("the new password", lambda: task.environment()["V1"] == f"{MAIL}2")
    assert task.read("cert.pem") == certificate, (
        "neither a new agent nor a restart of the task issues anything"
    )

    # as after a reboot, the node has forgotten what it was issued
    both, pid = task.read("both.pem"), pid_of(agent, "shop")
    agent.kill()
    memory.write(AllocLayout(agent.data_dir / "alloc", task.alloc), "t", b"", memory.VAULT)
    agent.start()
    task.until("a new certificate for `secret`", lambda: task.read("cert.pem") != certificate)
    task.event("secrets/cert.pem")
    assert task.read("both.pem") == both, "pkiCert keeps the one in its destination"

    os.kill(wait_for("its pid", lambda: (now := pid_of(agent, "shop")) != pid and now), signal.SIGUSR1)
    task.event("[secret]")
    assert (
        leaks(agent, task, [DB, MAIL, key_line(task.read("key.pem")), key_line(task.read("both.pem"))]) == []
    )
