"""Artifacts: files and folders that a node downloads for a task before its first start. Pure."""

from daemon.model.base import Wire


class Artifact(Wire, frozen=True, kw_only=True):
    """One download. All texts may contain variables."""

    #: a URL, or one of the short forms that `daemon.jobspec.artifact_source` reads.
    source: str = ""
    #: below the task's directory; "": local/, or with mode `file` local/NAME.
    destination: str = ""
    #: any: a folder that gets the file or what the archive contains; file: the destination is the file; dir: only
    #: sources with several files.
    mode: str = "any"
    #: checksum, archive, filename, ref, depth, sshkey.
    options: dict[str, str] = {}
    headers: dict[str, str] = {}
    #: the files belong to the task's user.
    chown: bool = False
    #: accept any certificate and any host key.
    insecure: bool = False
    #: not in Nomad: for a folder, the id of its upload. The command sets it.
    upload: str = ""

    @property
    def is_folder(self) -> bool:
        """Whether `source` is a folder beside the job file."""
        return self.source.partition("/")[0] in (".", "..") and "${" not in self.source
