"""All apply rules: importing a module registers the functions that it marks with `@applies`. Pure."""

from daemon.state.apply import (  # noqa: F401
    acl,
    allocs,
    authorities,
    clock,
    cluster,
    collect,
    deployments,
    drains,
    evals,
    jobs,
    keys,
    launches,
    login,
    nodes,
    plan,
    quarantine,
    quotas,
    restore,
    scaling,
    services,
    settings,
    tags,
    variables,
    volumes,
)
from daemon.state.apply.draft import APPLY as APPLY
