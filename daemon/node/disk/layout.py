"""The paths inside an allocation's directory. Pure.

ALLOC_DIR/ID                                  open only to the agent and the tasks' users
ALLOC_DIR/ID/alloc/{data,logs,tmp}            shared by the tasks
ALLOC_DIR/ID/TASK/{local,secrets,private,tmp} of one task; secrets is a tmpfs if the agent may mount
ALLOC_DIR/ID.incoming                         data of its predecessor, while it comes from another node
ALLOC_DIR/.logs/ID                            its logs after its end (daemon/node/logs/archive.py)
"""

from pathlib import Path

#: directories that users can never read through the agent.
HIDDEN = frozenset({"secrets", "private"})
SHARED = ("data", "logs", "tmp")


def kept_folders(tasks: tuple[str, ...]) -> list[tuple[str, str]]:
    """The directories that a replacement takes over."""
    return [("alloc", "data"), *((task, "local") for task in tasks)]


class AllocLayout:
    """Paths of one allocation. `chrooted`: the tasks whose directory is their root file system."""

    def __init__(self, alloc_dir: Path, alloc_id: str, chrooted: frozenset[str] = frozenset()) -> None:
        self.chrooted = chrooted
        self.root = alloc_dir / alloc_id
        self.shared = self.root / "alloc"
        self.logs = self.shared / "logs"
        self.data = self.shared / "data"

    @property
    def incoming(self) -> AllocLayout:
        """Where the data of a predecessor on another node is gathered, until it is complete."""
        return AllocLayout(self.root.parent, f"{self.root.name}.incoming")

    def task(self, name: str) -> Path:
        """The task's own directory."""
        return self.root / name

    def local(self, name: str) -> Path:
        """NOMAD_TASK_DIR on the host."""
        return self.root / name / "local"

    def secrets(self, name: str) -> Path:
        """NOMAD_SECRETS_DIR on the host."""
        return self.root / name / "secrets"
