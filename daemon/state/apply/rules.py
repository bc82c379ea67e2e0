"""All apply rules: importing a module registers the functions that it marks with `@applies`. Pure."""

from daemon.state.apply import (  # noqa: F401
    acl,
    allocs,
    cluster,
    collect,
    csi,
    deployments,
    drains,
    intentions,
    jobs,
    keys,
    launches,
    nodes,
    plan,
    quotas,
    resources,
    restore,
    rollouts,
    scaling,
    settings,
    tags,
    variables,
    vault,
    volume_operations,
    volumes,
)
from daemon.state.apply.draft import APPLY as APPLY
