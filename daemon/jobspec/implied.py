"""Recognises the constraints and tasks that Nomad's servers add to a job by themselves. Pure.

Theory: they ask for a version of Nomad, Consul, Vault or a CNI plugin that has a feature which the job uses, and they
are part of the JSON that Nomad prints. No encamp node meets them. encamp has its own checks for these features, so they
are dropped. Any other constraint on these attributes was written by a person, and is kept.
"""

from __future__ import annotations

import re
from typing import Any

from daemon.jobspec.body import Value

_OF_NAMED_VAULT = re.compile(r"\$\{attr\.vault\.[\w-]+\.version\}")
_AT_LEAST = {
    "nomad.version": ("1.4.0", "1.6.3-dev", "1.8.0-dev"),
    "consul.version": ("1.7.0", "1.8.0"),
    "vault.version": ("0.6.1", "1.11.0"),
    **{
        f"plugins.cni.version.{name}": ("0.4.0",)
        for name in ("bridge", "firewall", "host-local", "loopback", "portmap")
    },
}
_IMPLIED = [
    ("${attr.nomad.service_discovery}", "=", "true"),
    *(
        (f"${{attr.{name}}}", "semver", f">= {version}")
        for name, known in _AT_LEAST.items()
        for version in known
    ),
]


def is_proxy(task: dict[str, Value]) -> bool:
    """Whether this task of Nomad's JSON is the Envoy of a `connect` block, whose work the node's proxy does."""
    kind = task["Kind"].data if "Kind" in task else ""
    return isinstance(kind, str) and kind.startswith(
        ("connect-proxy:", "connect-ingress:", "connect-terminating:")
    )


def is_implied(constraint: dict[str, Any]) -> bool:
    """Whether Nomad has added this constraint, given as an object of its JSON."""
    target, *rest = (constraint.get(key) for key in ("LTarget", "Operand", "RTarget"))
    return (_OF_NAMED_VAULT.sub("${attr.vault.version}", str(target)), *rest) in _IMPLIED
