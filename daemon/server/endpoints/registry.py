"""The list of the classes of handlers. Those that need more than the `Parts` are made in server.py."""

from daemon.api.resources import PLAIN_RESOURCES
from daemon.server.endpoints.acl_policies import PolicyEndpoints, RoleEndpoints
from daemon.server.endpoints.acl_tokens import OneTimeEndpoints, TokenEndpoints
from daemon.server.endpoints.alerts import AlertEndpoints
from daemon.server.endpoints.allocs import AllocEndpoints
from daemon.server.endpoints.audit import AuditEndpoints
from daemon.server.endpoints.auth_methods import AuthMethodEndpoints, BindingRuleEndpoints
from daemon.server.endpoints.backup_files import BackupFileEndpoints
from daemon.server.endpoints.backup_targets import BackupTargetEndpoints
from daemon.server.endpoints.base import Endpoints, Parts
from daemon.server.endpoints.batch import BatchEndpoints
from daemon.server.endpoints.blobs import BlobEndpoints
from daemon.server.endpoints.connect import ConnectEndpoints
from daemon.server.endpoints.consul import ConsulEndpoints
from daemon.server.endpoints.csi import CSIEndpoints
from daemon.server.endpoints.data_rollback import DataRollbackEndpoints
from daemon.server.endpoints.deployments import DeploymentEndpoints
from daemon.server.endpoints.disks import DiskEndpoints
from daemon.server.endpoints.env import EnvEndpoints
from daemon.server.endpoints.evals import EvalEndpoints
from daemon.server.endpoints.events import EventEndpoints
from daemon.server.endpoints.failures import FailureEndpoints
from daemon.server.endpoints.heartbeat import HeartbeatEndpoints
from daemon.server.endpoints.https import HttpsEndpoints
from daemon.server.endpoints.ingress import IngressEndpoints
from daemon.server.endpoints.instances import InstanceEndpoints
from daemon.server.endpoints.job_list import JobListEndpoints
from daemon.server.endpoints.job_sources import JobSourceEndpoints
from daemon.server.endpoints.jobs import JobEndpoints
from daemon.server.endpoints.joining import JoinEndpoints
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
from daemon.server.endpoints.regions import RegionEndpoints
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
from daemon.server.endpoints.system import SystemEndpoints
from daemon.server.endpoints.templates import TemplateEndpoints
from daemon.server.endpoints.uploads import UploadEndpoints
from daemon.server.endpoints.usage import UsageEndpoints
from daemon.server.endpoints.variables import VariableEndpoints
from daemon.server.endpoints.vault import VaultEndpoints
from daemon.server.endpoints.versions import VersionEndpoints
from daemon.server.endpoints.volume_data import VolumeDataEndpoints
from daemon.server.endpoints.volume_steps import VolumeStepEndpoints
from daemon.server.endpoints.volumes import VolumeEndpoints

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
