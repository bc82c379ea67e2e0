"""Batch work over a list of inputs: the folder that it runs in, and the results that it returns. Pure.

Theory: a group with `inputs` has one allocation for each of them. A task with a `workspace` sees an uploaded folder,
read-only but for its output folder. When the task has succeeded, its node sends that output to the servers as one
blob, and only then reports the success.
"""

import re

from daemon.model.base import NS_PER_S, Wire

#: every input keeps an allocation in the servers' memory, and the list is part of one log entry.
INPUTS_MAX = 20_000
INPUTS_BYTES_MAX = 2 << 20
INPUT_BYTES_MAX = 4096
INPUT_VARIABLE = "ENCAMP_INPUT"
#: in the meta of a job of `batch run`: the name of the folder that it was started from.
FOLDER_META = "encamp_folder"
#: where a task sees its workspace.
WORK_DIR = "/work"
#: how long results and their job stay after the job's end.
RESULTS_KEPT_NS = 7 * 24 * 3600 * NS_PER_S
#: results are written to it on other people's machines, so it is never a hidden folder such as `.ssh`.
_NAME = r"(?!\.)[^/\\\x00-\x1f,:$]{1,255}"


class Workspace(Wire, frozen=True, kw_only=True):
    """A task's `workspace` block."""

    #: a folder on the submitter's machine.
    source: str = "."
    #: the id of its upload. The command sets it.
    upload: str = ""
    #: patterns of files that are uploaded although git ignores them.
    include: tuple[str, ...] = ()
    #: relative to the folder; "": the task has none.
    output: str = ""
    #: the node builds the Python environment that the folder declares.
    virtualenv: bool = False


def is_output_path(path: str) -> bool:
    """Whether it is a folder below the workspace, with a name that every driver can mount."""
    return re.fullmatch(rf"{_NAME}(/{_NAME}){{0,15}}", path) is not None


def folder_label(name: str) -> str:
    """The name as a value of meta, which nodes would otherwise interpolate."""
    return re.sub(r"[^\w.-]", "_", name)
