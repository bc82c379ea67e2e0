"""All names of `daemon.rpc.calls` in one module, for code that needs many subjects: servers, nodes, tests.

Commands import the module of their subject instead, so that they start sooner.
"""

from daemon.rpc.calls.agent import *
from daemon.rpc.calls.allocs import *
from daemon.rpc.calls.autopilot import *
from daemon.rpc.calls.base import *
from daemon.rpc.calls.cluster import *
from daemon.rpc.calls.deployments import *
from daemon.rpc.calls.devices import *
from daemon.rpc.calls.disks import *
from daemon.rpc.calls.job_list import *
from daemon.rpc.calls.jobs import *
from daemon.rpc.calls.keys import *
from daemon.rpc.calls.nodes import *
from daemon.rpc.calls.operator import *
from daemon.rpc.calls.pool import *
from daemon.rpc.calls.regions import *
from daemon.rpc.calls.services import *
from daemon.rpc.calls.snapshots import *
from daemon.rpc.calls.sources import *
from daemon.rpc.calls.streams import *
from daemon.rpc.calls.variables import *
from daemon.rpc.calls.views import *
from daemon.rpc.calls.volumes import *
