"""Commands: the entries of the replicated log, the only things that change the state.

Theory: an entry carries all ids and the leader's time; `apply` reads no clock and makes no ids. The envelope
has a schema version; an entry of a later version is refused, never skipped.
Pure.
"""

import functools
import operator
from typing import TYPE_CHECKING

from daemon.model.base import Strict
from daemon.state.commands.acl import *
from daemon.state.commands.alerts import *
from daemon.state.commands.allocs import *
from daemon.state.commands.base import Command as Command
from daemon.state.commands.batch import *
from daemon.state.commands.cluster import *
from daemon.state.commands.csi import *
from daemon.state.commands.databases import *
from daemon.state.commands.deployments import *
from daemon.state.commands.env import *
from daemon.state.commands.ingress import *
from daemon.state.commands.intentions import *
from daemon.state.commands.jobs import *
from daemon.state.commands.keys import *
from daemon.state.commands.nodes import *
from daemon.state.commands.plans import *
from daemon.state.commands.private_network import *
from daemon.state.commands.quotas import *
from daemon.state.commands.rebalance import *
from daemon.state.commands.registry_logins import *
from daemon.state.commands.rehearsals import *
from daemon.state.commands.resources import PLAIN_COMMANDS as PLAIN_COMMANDS
from daemon.state.commands.scopes import *
from daemon.state.commands.uploads import *
from daemon.state.commands.variables import *
from daemon.state.commands.vault import *
from daemon.state.commands.volumes import *

if TYPE_CHECKING:
    AnyCommand = Command
else:
    #: the decoder picks a class from this union by the entry's tag.
    AnyCommand = functools.reduce(operator.or_, Command.__subclasses__())


class Envelope(Strict, frozen=True, kw_only=True):
    """One log entry's data."""

    #: the first schema that can read it; not written if that is schema 1.
    schema: int = 1
    command: AnyCommand
