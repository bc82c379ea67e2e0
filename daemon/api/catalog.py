"""All operations and their messages in one module, for code that needs many subjects: servers, nodes, tests.

`OPERATIONS` has them by name. Commands import the module of their subject instead, so that they start sooner.
"""

from daemon.api.acl import *
from daemon.api.agent import *
from daemon.api.alerts import *
from daemon.api.alloc_files import *
from daemon.api.allocs import *
from daemon.api.audit import *
from daemon.api.autopilot import *
from daemon.api.backups import *
from daemon.api.base import *
from daemon.api.batch import *
from daemon.api.cluster import *
from daemon.api.connect import *
from daemon.api.consul import *
from daemon.api.csi import *
from daemon.api.databases import *
from daemon.api.deployments import *
from daemon.api.devices import *
from daemon.api.diagnosis import *
from daemon.api.disks import *
from daemon.api.env import *
from daemon.api.events import *
from daemon.api.failures import *
from daemon.api.gossip import *
from daemon.api.https import *
from daemon.api.ingress import *
from daemon.api.job_list import *
from daemon.api.jobs import *
from daemon.api.joining import *
from daemon.api.keys import *
from daemon.api.launches import *
from daemon.api.log_archive import *
from daemon.api.log_search import *
from daemon.api.login import *
from daemon.api.namespaces import *
from daemon.api.node_list import *
from daemon.api.node_meta import *
from daemon.api.node_pools import *
from daemon.api.nodes import *
from daemon.api.operation import OPERATIONS as OPERATIONS
from daemon.api.operator import *
from daemon.api.outcomes import JOB_OUTCOME as JOB_OUTCOME
from daemon.api.outcomes import JobOutcomeQuery as JobOutcomeQuery
from daemon.api.outcomes import JobOutcomeResponse as JobOutcomeResponse
from daemon.api.patching import *
from daemon.api.pins import *
from daemon.api.private_network import *
from daemon.api.quotas import *
from daemon.api.rebalance import *
from daemon.api.regions import *
from daemon.api.registry_logins import *
from daemon.api.rehearsals import *
from daemon.api.releases import *
from daemon.api.removal import *
from daemon.api.resources import RESOURCES as RESOURCES
from daemon.api.restarts import *
from daemon.api.rollouts import *
from daemon.api.route_logs import *
from daemon.api.runs import *
from daemon.api.scaling_policies import *
from daemon.api.search import *
from daemon.api.services import *
from daemon.api.snapshots import *
from daemon.api.task_access import *
from daemon.api.templates import *
from daemon.api.uploads import *
from daemon.api.usage import *
from daemon.api.variables import *
from daemon.api.vault import *
from daemon.api.views import *
from daemon.api.volume_data import *
from daemon.api.volumes import *
