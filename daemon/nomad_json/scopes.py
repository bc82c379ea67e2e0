"""The shapes of namespaces, node pools and quotas. Pure."""

import base64
import hashlib
from typing import Any

import msgspec
from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.scheduling.quota import QuotaLimit, QuotaResources, QuotaSpec, QuotaUsage
from daemon.model.scopes import BUILT_IN_POOLS, DEFAULT, Namespace, NodePool, PoolLimits
from daemon.nomad_json.shapes import shape

#: Nomad's default. encamp's nodes have keys, which do not expire.
NODE_IDENTITY_TTL_NS = 24 * 3600 * NS_PER_S


def _hash_and_indexes(spec: Namespace | NodePool, found: dict[str, Any]) -> None:
    content = msgspec.json.encode(replace(spec, create_index=0, modify_index=0), order="sorted")
    is_fixed = isinstance(spec, NodePool) and spec.name in BUILT_IN_POOLS
    found["Hash"] = None if is_fixed else base64.b64encode(hashlib.sha256(content).digest()).decode()
    if isinstance(spec, Namespace) and spec.name == DEFAULT and not spec.create_index:
        found["Description"] = "Default shared namespace"
    # the built-in ones are not stored, and exist from the first entry on
    found["CreateIndex"], found["ModifyIndex"] = spec.create_index or 1, spec.modify_index or 1


shape(
    Namespace,
    constants=dict.fromkeys(
        ("VaultConfiguration", "ConsulConfiguration", "RequiredExtraClaims", "OptionalExtraClaims")
    ),
    ignored=("Hash",),
    finish=_hash_and_indexes,
)
# an empty list allows no pool, and null allows all
shape(PoolLimits, never_null=("allowed",))
shape(
    NodePool,
    constants={"NodeIdentityTTL": NODE_IDENTITY_TTL_NS},
    ignored=("Hash", "NodeIdentityTTL"),
    finish=_hash_and_indexes,
)
shape(QuotaSpec, never_null=("limits",))
shape(QuotaUsage, never_null=("used",))
shape(QuotaLimit, constants={"VariablesLimit": None})
shape(
    QuotaResources,
    constants={"Storage": None, "NUMA": None, "SecretsMB": None, "NodePools": None, "Networks": None},
)
