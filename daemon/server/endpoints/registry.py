"""The list of the classes of handlers. Those that need more than the `Parts` are made in server.py."""

from daemon.api.resources import PLAIN_RESOURCES
from daemon.server.endpoints.alerts import AlertEndpoints
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.endpoints.events import EventEndpoints
from daemon.server.endpoints.jobs.allocs import AllocEndpoints
from daemon.server.endpoints.jobs.batch import BatchEndpoints
from daemon.server.endpoints.jobs.deployments import DeploymentEndpoints
from daemon.server.endpoints.jobs.env import EnvEndpoints
from daemon.server.endpoints.jobs.evals import EvalEndpoints
from daemon.server.endpoints.jobs.failures import FailureEndpoints
from daemon.server.endpoints.jobs.launch_list import LaunchListEndpoints
from daemon.server.endpoints.jobs.launches import LaunchEndpoints
from daemon.server.endpoints.jobs.lifecycle import JobEndpoints
from daemon.server.endpoints.jobs.listing import JobListEndpoints
from daemon.server.endpoints.jobs.outcomes import OutcomeEndpoints
from daemon.server.endpoints.jobs.pins import PinEndpoints
from daemon.server.endpoints.jobs.project_files import ProjectFileEndpoints
from daemon.server.endpoints.jobs.rehearsals import RehearsalEndpoints
from daemon.server.endpoints.jobs.releases import ReleaseEndpoints
from daemon.server.endpoints.jobs.restarts import RestartEndpoints
from daemon.server.endpoints.jobs.runs import RunEndpoints
from daemon.server.endpoints.jobs.scaling import ScalingEndpoints, ScalingPolicyEndpoints
from daemon.server.endpoints.jobs.sources import JobSourceEndpoints
from daemon.server.endpoints.jobs.versions import VersionEndpoints
from daemon.server.endpoints.log_archive import LogArchiveEndpoints
from daemon.server.endpoints.log_search.endpoints import LogSearchEndpoints
from daemon.server.endpoints.machines.disks import DiskEndpoints
from daemon.server.endpoints.machines.heartbeat import HeartbeatEndpoints
from daemon.server.endpoints.machines.joining import JoinEndpoints
from daemon.server.endpoints.machines.nodes import NodeEndpoints
from daemon.server.endpoints.machines.regions import RegionEndpoints
from daemon.server.endpoints.machines.removal_preflight import RemovalPreflightEndpoints
from daemon.server.endpoints.namespaces import NamespaceEndpoints
from daemon.server.endpoints.networking.connect import ConnectEndpoints
from daemon.server.endpoints.networking.consul import ConsulEndpoints
from daemon.server.endpoints.networking.ingress import IngressEndpoints
from daemon.server.endpoints.networking.instances import InstanceEndpoints
from daemon.server.endpoints.networking.maintenance import MaintenanceEndpoints
from daemon.server.endpoints.networking.private_network import PrivateNetworkEndpoints
from daemon.server.endpoints.networking.route_logs import RouteLogEndpoints
from daemon.server.endpoints.networking.services import ServiceEndpoints
from daemon.server.endpoints.node_pools import NodePoolEndpoints
from daemon.server.endpoints.operator import OperatorEndpoints
from daemon.server.endpoints.quotas import QuotaEndpoints
from daemon.server.endpoints.rebalance import RebalanceEndpoints
from daemon.server.endpoints.resource import PlainEndpoints, ResourceEndpoints
from daemon.server.endpoints.search import SearchEndpoints
from daemon.server.endpoints.security.acl_policies import PolicyEndpoints, RoleEndpoints
from daemon.server.endpoints.security.acl_tokens import OneTimeEndpoints, TokenEndpoints
from daemon.server.endpoints.security.audit import AuditEndpoints
from daemon.server.endpoints.security.auth_methods import AuthMethodEndpoints, BindingRuleEndpoints
from daemon.server.endpoints.security.https import HttpsEndpoints
from daemon.server.endpoints.security.keys import KeyEndpoints
from daemon.server.endpoints.security.login import LoginEndpoints
from daemon.server.endpoints.security.registry_logins import RegistryLoginEndpoints
from daemon.server.endpoints.security.variables import VariableEndpoints
from daemon.server.endpoints.security.vault import VaultEndpoints
from daemon.server.endpoints.storage.backup_files import BackupFileEndpoints
from daemon.server.endpoints.storage.backup_targets import BackupTargetEndpoints
from daemon.server.endpoints.storage.blobs import BlobEndpoints
from daemon.server.endpoints.storage.csi import CSIEndpoints
from daemon.server.endpoints.storage.data_rollback import DataRollbackEndpoints
from daemon.server.endpoints.storage.database_restores import DatabaseRestoreEndpoints
from daemon.server.endpoints.storage.database_store import DatabaseStoreEndpoints
from daemon.server.endpoints.storage.databases import DatabaseEndpoints
from daemon.server.endpoints.storage.purges import PurgeEndpoints
from daemon.server.endpoints.storage.uploads import UploadEndpoints
from daemon.server.endpoints.storage.volume_data import VolumeDataEndpoints
from daemon.server.endpoints.storage.volume_steps import VolumeStepEndpoints
from daemon.server.endpoints.storage.volumes import VolumeEndpoints
from daemon.server.endpoints.storage.wal_archives import WalArchiveEndpoints
from daemon.server.endpoints.system import SystemEndpoints
from daemon.server.endpoints.templates import TemplateEndpoints
from daemon.server.endpoints.usage import UsageEndpoints

_SUBJECTS: tuple[type[Endpoints], ...] = (
    AlertEndpoints,
    AllocEndpoints,
    AuditEndpoints,
    AuthMethodEndpoints,
    BackupFileEndpoints,
    BackupTargetEndpoints,
    BatchEndpoints,
    BindingRuleEndpoints,
    BlobEndpoints,
    CSIEndpoints,
    ConnectEndpoints,
    ConsulEndpoints,
    DataRollbackEndpoints,
    DatabaseEndpoints,
    DatabaseStoreEndpoints,
    DatabaseRestoreEndpoints,
    WalArchiveEndpoints,
    DeploymentEndpoints,
    DiskEndpoints,
    EnvEndpoints,
    EvalEndpoints,
    EventEndpoints,
    FailureEndpoints,
    HeartbeatEndpoints,
    HttpsEndpoints,
    IngressEndpoints,
    InstanceEndpoints,
    MaintenanceEndpoints,
    JobListEndpoints,
    JobSourceEndpoints,
    JoinEndpoints,
    KeyEndpoints,
    LaunchEndpoints,
    LaunchListEndpoints,
    LogArchiveEndpoints,
    LogSearchEndpoints,
    LoginEndpoints,
    NamespaceEndpoints,
    NodeEndpoints,
    NodePoolEndpoints,
    OneTimeEndpoints,
    OperatorEndpoints,
    PinEndpoints,
    PolicyEndpoints,
    PrivateNetworkEndpoints,
    ProjectFileEndpoints,
    QuotaEndpoints,
    RebalanceEndpoints,
    RegionEndpoints,
    RegistryLoginEndpoints,
    RehearsalEndpoints,
    ReleaseEndpoints,
    OutcomeEndpoints,
    RemovalPreflightEndpoints,
    RestartEndpoints,
    RoleEndpoints,
    RouteLogEndpoints,
    RunEndpoints,
    ScalingEndpoints,
    ScalingPolicyEndpoints,
    SearchEndpoints,
    ServiceEndpoints,
    SystemEndpoints,
    TemplateEndpoints,
    TokenEndpoints,
    UploadEndpoints,
    UsageEndpoints,
    VariableEndpoints,
    VaultEndpoints,
    VersionEndpoints,
    PurgeEndpoints,
    VolumeDataEndpoints,
    VolumeEndpoints,
    VolumeStepEndpoints,
)


def endpoints(parts: Parts) -> list[Endpoints]:
    """One object of handlers for each subject."""
    jobs = JobEndpoints(parts)
    own = [jobs, jobs.rollouts, *(subject(parts) for subject in _SUBJECTS)]
    served = {each.resource for each in own if isinstance(each, ResourceEndpoints)}
    return [*own, *(PlainEndpoints(parts, each) for each in PLAIN_RESOURCES if each not in served)]
