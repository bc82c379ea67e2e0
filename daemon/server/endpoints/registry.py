"""The list of the handlers that are about the state. Those about the servers themselves are made in server.py."""

from collections.abc import Callable
from dataclasses import dataclass

from daemon.api.resources import PLAIN_RESOURCES
from daemon.server.auth.acl import Acl
from daemon.server.auth.keyring import Keyring
from daemon.server.auth.tokens import TokenStore
from daemon.server.authorities.store import Authorities
from daemon.server.config import ServerConfig
from daemon.server.context import ServerContext
from daemon.server.controllers.volumes.repositories import Repositories
from daemon.server.endpoints.acl_policies import PolicyEndpoints, RoleEndpoints
from daemon.server.endpoints.acl_tokens import OneTimeEndpoints, TokenEndpoints
from daemon.server.endpoints.alerts import AlertEndpoints
from daemon.server.endpoints.allocs import AllocEndpoints
from daemon.server.endpoints.auth_methods import AuthMethodEndpoints, BindingRuleEndpoints
from daemon.server.endpoints.backup_files import BackupFileEndpoints
from daemon.server.endpoints.backup_targets import BackupTargetEndpoints
from daemon.server.endpoints.batch import BatchEndpoints
from daemon.server.endpoints.blobs import BlobEndpoints
from daemon.server.endpoints.connect import ConnectEndpoints
from daemon.server.endpoints.consul import ConsulEndpoints
from daemon.server.endpoints.csi import CSIEndpoints
from daemon.server.endpoints.data_rollback import DataRollbackEndpoints
from daemon.server.endpoints.deployments import DeploymentEndpoints
from daemon.server.endpoints.disks import DiskEndpoints
from daemon.server.endpoints.dry_run import DryRunner
from daemon.server.endpoints.env import EnvEndpoints
from daemon.server.endpoints.evals import EvalEndpoints
from daemon.server.endpoints.events import EventEndpoints
from daemon.server.endpoints.failures import FailureEndpoints
from daemon.server.endpoints.heartbeat import HeartbeatEndpoints
from daemon.server.endpoints.https import HttpsEndpoints
from daemon.server.endpoints.ingress import IngressEndpoints
from daemon.server.endpoints.instances import InstanceEndpoints
from daemon.server.endpoints.job_admission import JobAdmission
from daemon.server.endpoints.job_list import JobListEndpoints
from daemon.server.endpoints.job_sources import JobSourceEndpoints
from daemon.server.endpoints.jobs import JobEndpoints
from daemon.server.endpoints.keys import KeyEndpoints
from daemon.server.endpoints.launch_list import LaunchListEndpoints
from daemon.server.endpoints.launches import LaunchEndpoints
from daemon.server.endpoints.log_archive import LogArchiveEndpoints
from daemon.server.endpoints.log_search.endpoints import LogSearchEndpoints
from daemon.server.endpoints.login import LoginEndpoints
from daemon.server.endpoints.namespaces import NamespaceEndpoints
from daemon.server.endpoints.node_pools import NodePoolEndpoints
from daemon.server.endpoints.nodes import NodeEndpoints
from daemon.server.endpoints.operator import OperatorEndpoints
from daemon.server.endpoints.pins import PinEndpoints
from daemon.server.endpoints.private_network import PrivateNetworkEndpoints
from daemon.server.endpoints.project_files import ProjectFileEndpoints
from daemon.server.endpoints.quotas import QuotaEndpoints
from daemon.server.endpoints.rebalance import RebalanceEndpoints
from daemon.server.endpoints.registry_logins import RegistryLoginEndpoints
from daemon.server.endpoints.rehearsals import RehearsalEndpoints
from daemon.server.endpoints.removal_preflight import RemovalPreflightEndpoints
from daemon.server.endpoints.resource import PlainEndpoints, ResourceEndpoints
from daemon.server.endpoints.restarts import RestartEndpoints
from daemon.server.endpoints.route_logs import RouteLogEndpoints
from daemon.server.endpoints.runs import RunEndpoints
from daemon.server.endpoints.scaling import ScalingEndpoints, ScalingPolicyEndpoints
from daemon.server.endpoints.search import SearchEndpoints
from daemon.server.endpoints.services import ServiceEndpoints
from daemon.server.endpoints.templates import TemplateEndpoints
from daemon.server.endpoints.uploads import UploadEndpoints
from daemon.server.endpoints.usage import UsageEndpoints
from daemon.server.endpoints.variables import VariableEndpoints
from daemon.server.endpoints.vault import VaultEndpoints
from daemon.server.endpoints.versions import VersionEndpoints
from daemon.server.endpoints.volume_data import VolumeDataEndpoints
from daemon.server.endpoints.volume_steps import VolumeStepEndpoints
from daemon.server.endpoints.volumes import VolumeEndpoints
from daemon.server.events.buffer import ChangeBuffer
from daemon.server.leader import Leader
from daemon.server.nodes.connections import NodeConnections
from daemon.server.nodes.handover import Handover
from daemon.server.nodes.network_maps import NetworkMaps
from daemon.server.nodes.watch import NodeWatch
from daemon.server.routing.to_node import NodeRouter
from daemon.server.routing.to_region import RegionRouter
from daemon.server.submission import AdmissionParts
from daemon.server.uploads.on_demand import Blobs
from daemon.server.variables.encrypted_values import EncryptedValues
from daemon.server.variables.encrypter import Encrypter
from daemon.server.variables.registry_logins import RegistryLogins


@dataclass(frozen=True, slots=True)
class Parts:
    """What handlers use of their server."""

    context: ServerContext
    config: ServerConfig
    leader: Callable[[], Leader]
    acl: Acl
    tokens: TokenStore
    keyring: Keyring
    encrypter: Encrypter
    connections: NodeConnections
    to_node: NodeRouter
    watch: NodeWatch
    handover: Handover
    network_maps: NetworkMaps
    changes: ChangeBuffer
    regions: Callable[[], RegionRouter]
    blobs: Blobs

    @property
    def registry_logins(self) -> RegistryLogins:
        return RegistryLogins(self.context.state, self.encrypter)

    @property
    def authorities(self) -> Authorities:
        return Authorities(self.context, self.encrypter, lambda: self.leader().key_rotation.ensure_key())


def endpoints(parts: Parts) -> list[object]:
    """One object of handlers for each subject."""
    context = parts.context
    leader = parts.leader
    values = EncryptedValues(context.state, parts.encrypter)
    admission = JobAdmission(context, AdmissionParts(parts.config.vaults, parts.acl.of_task, values))
    jobs = JobEndpoints(
        context,
        DryRunner(context, leader),
        admission,
        parts.regions,
        parts.to_node,
        leader,
        parts.tokens,
    )
    own: list[object] = [
        AlertEndpoints(context, leader, parts.tokens),
        AllocEndpoints(context, leader),
        AuthMethodEndpoints(context, parts.config.acl, parts.tokens),
        BindingRuleEndpoints(context, parts.tokens),
        BlobEndpoints(context, parts.blobs),
        ConsulEndpoints(context, parts.encrypter, parts.config.public_kv_prefixes),
        ConnectEndpoints(context, parts.authorities),
        DeploymentEndpoints(context, leader),
        DiskEndpoints(context, parts.to_node),
        EvalEndpoints(context, leader),
        EventEndpoints(context, parts.changes),
        FailureEndpoints(context, leader),
        HeartbeatEndpoints(context, leader, parts.connections),
        HttpsEndpoints(context, parts.authorities),
        InstanceEndpoints(context, leader),
        jobs,
        jobs.rollouts,
        JobListEndpoints(context),
        KeyEndpoints(context, parts.keyring, parts.leader),
        LaunchEndpoints(context, leader),
        LaunchListEndpoints(context, leader),
        LoginEndpoints(context, parts.tokens),
        NamespaceEndpoints(context),
        NodeEndpoints(context, parts.watch, parts.handover, leader),
        NodePoolEndpoints(context),
        OperatorEndpoints(context, leader),
        PinEndpoints(context, leader, parts.to_node, parts.registry_logins),
        PolicyEndpoints(context),
        QuotaEndpoints(context),
        RebalanceEndpoints(context, leader),
        RegistryLoginEndpoints(context, parts.tokens, parts.registry_logins),
        RehearsalEndpoints(context, leader, admission, parts.tokens),
        RestartEndpoints(context, leader, parts.to_node),
        RoleEndpoints(context),
        RunEndpoints(context, parts.tokens),
        ScalingEndpoints(context, leader, admission),
        ScalingPolicyEndpoints(context, leader),
        SearchEndpoints(context, leader),
        ServiceEndpoints(context, leader),
        TemplateEndpoints(context, parts.encrypter, leader, parts.acl, parts.config.vaults),
        TokenEndpoints(context, parts.config, parts.tokens),
        OneTimeEndpoints(context, parts.tokens),
        UploadEndpoints(context, parts.blobs),
        UsageEndpoints(context, parts.to_node, leader),
        VariableEndpoints(context, parts.encrypter, leader),
        VaultEndpoints(context, parts.authorities),
        *_log_endpoints(parts),
        RemovalPreflightEndpoints(context, leader, parts.to_node, parts.registry_logins),
        *_version_endpoints(parts, admission),
        *_network_endpoints(parts),
        *_volume_endpoints(parts),
    ]
    served = {each.resource for each in own if isinstance(each, ResourceEndpoints)}
    return [*own, *(PlainEndpoints(context, each) for each in PLAIN_RESOURCES if each not in served)]


def _version_endpoints(parts: Parts, admission: JobAdmission) -> list[object]:
    context = parts.context
    return [
        JobSourceEndpoints(parts.context, admission),
        VersionEndpoints(context, parts.leader, admission),
        BatchEndpoints(context, parts.leader, admission, parts.blobs),
        DataRollbackEndpoints(context, parts.leader, admission),
        EnvEndpoints(context, admission, parts.tokens),
        ProjectFileEndpoints(context, parts.tokens),
    ]


def _log_endpoints(parts: Parts) -> list[object]:
    archive = LogArchiveEndpoints(parts.context, parts.to_node)
    return [archive, LogSearchEndpoints(parts.context, parts.to_node, archive)]


def _network_endpoints(parts: Parts) -> list[object]:
    context = parts.context
    return [
        IngressEndpoints(context, parts.config, parts.leader),
        PrivateNetworkEndpoints(context, parts.network_maps, parts.to_node),
        RouteLogEndpoints(context, parts.to_node, parts.leader),
    ]


def _volume_endpoints(parts: Parts) -> list[object]:
    context = parts.context
    leader = parts.leader
    return [
        VolumeEndpoints(context, leader),
        VolumeDataEndpoints(context, leader, Repositories(context, parts.tokens), parts.to_node),
        BackupFileEndpoints(context, Repositories(context, parts.tokens)),
        VolumeStepEndpoints(context, leader, Repositories(context, parts.tokens), parts.registry_logins),
        BackupTargetEndpoints(context, Repositories(context, parts.tokens)),
        CSIEndpoints(context, leader, parts.tokens),
    ]
