"""What `x-encamp: {spread: true}` means in each edition. Pure."""

from enum import Enum, auto

from daemon.compose.project import Project
from daemon.model.editions import RELEASES_EDITION


class Layout(Enum):
    """How the services of a project reach each other."""

    COLOCATED = auto()
    #: on any nodes, at static ports of those.
    NODE_PORTS = auto()
    #: on any nodes, through the private network.
    PRIVATE = auto()


def layout_of(project: Project, edition: int) -> Layout:
    if not project.whole.plain().get("x-encamp", {}).get("spread"):
        return Layout.COLOCATED
    return Layout.PRIVATE if edition >= RELEASES_EDITION else Layout.NODE_PORTS
