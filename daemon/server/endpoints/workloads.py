"""Registers the endpoints for jobs and for what belongs to them. They need only the state and the leader's services."""

from __future__ import annotations

from collections.abc import Callable

from daemon.rpc.dispatch import Dispatcher
from daemon.server.context import ServerContext
from daemon.server.endpoints.deployments import DeploymentEndpoints
from daemon.server.endpoints.dry_run import DryRunner
from daemon.server.endpoints.evals import EvalEndpoints
from daemon.server.endpoints.job_list import JobListEndpoints
from daemon.server.endpoints.jobs import JobEndpoints
from daemon.server.endpoints.launches import LaunchEndpoints
from daemon.server.endpoints.scaling import ScalingEndpoints
from daemon.server.endpoints.services import ServiceEndpoints
from daemon.server.endpoints.versions import VersionEndpoints
from daemon.server.endpoints.volumes import VolumeEndpoints
from daemon.server.leader import Leader


def register_workloads(dispatcher: Dispatcher, context: ServerContext, leader: Callable[[], Leader]) -> None:
    """Serve them all on this dispatcher."""
    JobEndpoints(context, DryRunner(context, leader)).register_in(dispatcher)
    JobListEndpoints(context).register_in(dispatcher)
    LaunchEndpoints(context, leader).register_in(dispatcher)
    EvalEndpoints(context).register_in(dispatcher)
    ScalingEndpoints(context).register_in(dispatcher)
    DeploymentEndpoints(context).register_in(dispatcher)
    VersionEndpoints(context).register_in(dispatcher)
    ServiceEndpoints(context).register_in(dispatcher)
    VolumeEndpoints(context).register_in(dispatcher)
