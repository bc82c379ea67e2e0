"""Reads the file of a namespace or a node pool. Pure."""

from collections.abc import Callable

from daemon.jobspec.diagnostics import Diagnostic
from daemon.jobspec.parse import place_problem
from daemon.jobspec.resource_file import read_resource
from daemon.jobspec.rules.problem import Problem
from daemon.jobspec.rules.scopes import check_namespace_spec, check_pool_spec
from daemon.jobspec.schema.blocks import BlockDef, Child, block, keys
from daemon.jobspec.schema.build import Builder
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.jobspec.support import Support
from daemon.model.scopes import Capabilities, Namespace, NodePool, PoolLimits, PoolSchedulerConfig

# fmt: off
_CAPABILITIES = block("capabilities", "", *keys(*Capabilities.__struct_fields__), struct=Capabilities)
_POOL_LIMITS = block("node_pool_config", "", *keys("default", "allowed", "denied"), struct=PoolLimits)
_NAMESPACE = block("namespace", "",
    *keys("name", "description", "quota", "restricted", "max_priority", "route_hosts"),
    *keys("allowed_devices", "allowed_plugin_drivers"),
    Child("meta", None), Child("capabilities", _CAPABILITIES),
    Child("node_pool_config", _POOL_LIMITS, field="node_pool_configuration"),
    struct=Namespace,
)
_SCHEDULER = block("scheduler_config", "", *keys(*PoolSchedulerConfig.__struct_fields__), struct=PoolSchedulerConfig)
_POOL = block("node_pool", "", *keys("name", "description", "require_join_key"),
    Child("meta", None), Child("scheduler_config", _SCHEDULER, field="scheduler_configuration"),
    struct=NodePool, label="name",
)
# fmt: on
_SUPPORT = Support(
    ignored={
        ("namespace", "vault"): "grants, or the roles in a real Vault, limit which secrets a job reads",
        ("namespace", "consul"): "services are registered with the servers",
        ("node_pool", "node_identity_ttl"): "a node proves its identity with its key",
    },
)


def read_namespace(data: bytes, name: str) -> tuple[Namespace, tuple[Diagnostic, ...]]:
    """The namespace in a file, and warnings. Raises: InvalidInput, with every mistake and its line."""
    return _read(data, name, _NAMESPACE, check_namespace_spec)


def read_pool(data: bytes, name: str) -> tuple[NodePool, tuple[Diagnostic, ...]]:
    """The node pool in a file, and warnings. Raises: InvalidInput, with every mistake and its line."""
    return _read(data, name, _POOL, check_pool_spec)


def _read[T](
    data: bytes, name: str, definition: BlockDef, check: Callable[[T], list[Problem]]
) -> tuple[T, tuple[Diagnostic, ...]]:
    def build(reader: Reader, fields: Fields) -> T:
        spec: T = Builder(reader).plain(definition, fields)
        for problem in check(spec):
            if diagnostic := place_problem(problem, reader):
                reader.found.append(diagnostic)
        return spec

    return read_resource(data, name, definition, _SUPPORT, build)
