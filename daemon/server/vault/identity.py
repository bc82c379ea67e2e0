"""The identity with which a task logs in to a real Vault, and its claims. Pure."""

import re
from collections.abc import Mapping

from daemon.model.alloc import Allocation
from daemon.model.job import Job, Task
from daemon.model.node import Node
from daemon.model.security.credentials import Identity
from daemon.model.security.vault import Vault, VaultSettings

_REFERENCE = re.compile(r"\$\{([\w.]+)\}")


def identity_of(task: Task, vault: Vault, vaults: Mapping[str, VaultSettings]) -> Identity:
    """The task's own identity for this Vault, or else the servers' default."""
    default = vaults.get(vault.cluster, VaultSettings()).default_identity
    return next((each for each in task.identities if each.name == vault.identity), None) or Identity(
        name=vault.identity, aud=default.aud, ttl_ns=default.ttl_ns, env=default.env, file=default.file
    )


def vault_claims(
    vaults: Mapping[str, VaultSettings], job: Job, alloc: Allocation, task: Task, node: Node | None
) -> dict[str, str]:
    """What that identity says besides the claims of every identity."""
    vault = task.vault
    assert vault is not None
    facts = {
        "job.region": job.region, "job.namespace": job.namespace, "job.id": job.principal_id,
        "job.node_pool": job.node_pool, "group.name": alloc.task_group, "task.name": task.name, "alloc.id": alloc.id,
        "vault.cluster": vault.cluster, "vault.namespace": vault.namespace, "vault.role": vault.role,
    }  # fmt: skip
    if node is not None:
        facts |= {"node.id": node.id, "node.datacenter": node.datacenter}
        facts |= {"node.pool": node.node_pool, "node.class": node.node_class}
    extra = vaults.get(vault.cluster, VaultSettings()).default_identity.extra_claims
    own = {"vault_role": vault.role, "vault_namespace": vault.namespace}
    return {
        **{
            key: _REFERENCE.sub(lambda found: facts.get(found[1], found[0]), text)
            for key, text in extra.items()
        },
        **{key: value for key, value in own.items() if value},
    }
