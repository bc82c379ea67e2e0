"""ProjectPlan: what the conversion of a project yields besides its job. Pure."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from daemon.compose.build import Build
from daemon.compose.environments import Environment
from daemon.compose.facts import ClusterFacts, OwnNode
from daemon.compose.folders import Home
from daemon.compose.in_place import InPlace
from daemon.compose.value_origins import ValueOrigins
from daemon.model.releases.enclosure import SentFile, TaskValues
from daemon.model.storage.backup_policy import BackupPolicy
from daemon.model.storage.mounts import Mount


@dataclass(frozen=True, kw_only=True, repr=False)
class ProjectPlan:
    """Only the converter fills its collections."""

    #: the facts on which it rests.
    cluster: ClusterFacts
    #: the words that name the project's files on a command line.
    arguments: tuple[str, ...]
    #: the absolute paths of the Compose files that were merged. The first is the main file.
    files: tuple[str, ...]
    #: the real paths of the further files that the conversion has read.
    read_files: set[str]
    value_origins: ValueOrigins
    #: these three are as in `Project`, which calls the second `target`.
    is_named_by_folder: bool
    environment: Environment | None
    environments: Mapping[str, Environment]
    builds: list[Build]
    #: for all its own volumes.
    backup: BackupPolicy | None
    #: the file says `backup: false`.
    refuses_backups: bool
    place: InPlace
    #: by the absolute form of a relative path.
    homes: dict[Path, Home]
    #: the volumes of relative paths that the project does not use, because of `directory`.
    bypassed: list[str]
    #: for a new project: the node on which the command runs.
    own_node: OwnNode | None
    #: the user accepts that the change leaves data behind.
    discards: bool
    #: name of a host volume -> whether it may be created.
    volumes: dict[str, bool] = field(default_factory=dict)
    #: the volumes that are named `PROJECT-NAME`, because the file gives them no `name`.
    generated_names: set[str] = field(default_factory=set)
    #: without a cluster: path of a variable -> the secrets that the job reads from it.
    variables: dict[str, list[str]] = field(default_factory=dict)
    #: the contents of sent files, and of the secrets that this machine has. They travel in the job's enclosure.
    sent: list[SentFile] = field(default_factory=list)
    secrets: dict[str, bytes] = field(default_factory=dict)
    #: the values of the environment that the Compose file does not spell out. They travel in the job's enclosure.
    encrypted: list[TaskValues] = field(default_factory=list)
    #: by service: its private environment with the variables of this machine alone.
    local_values: dict[str, dict[str, str]] = field(default_factory=dict)
    #: the variables to which the job's recipes refer.
    variables_in_use: set[str] = field(default_factory=set)
    #: the size of each file that is sent with the job.
    sent_sizes: list[int] = field(default_factory=list)
    #: group -> its built images, if only they keep it on its node.
    bound_by_image: dict[str, set[str]] = field(default_factory=dict)
    host_paths: set[str] = field(default_factory=set)
    #: those of them whose files other mounts have in a volume.
    bypassing_paths: set[str] = field(default_factory=set)
    #: where mounted links lead out of a folder that is mounted in place.
    link_targets: set[str] = field(default_factory=set)
    #: see `abandoned.covered`.
    covered: dict[str, dict[str, str]] = field(default_factory=dict)
    #: where Compose has the data, as a Docker volume or an absolute path: by volume, and by service and target.
    sources: dict[str, str] = field(default_factory=dict)
    originals: dict[tuple[str, str], str] = field(default_factory=dict)
    mounts: list[Mount] = field(default_factory=list)
