"""The fields of a `Job` that are no part of its specification, by kind, with their defaults. Pure.

A new field of such a kind is named here and nowhere else: whatever compares or derives jobs resets whole kinds.
"""

from typing import Any

from daemon.model.job import Job

_BLANK = Job(id="")


def _defaults(*names: str) -> dict[str, Any]:
    return {name: getattr(_BLANK, name) for name in names}


#: where a version stands in the life of its job.
HISTORY = _defaults(
    "status",
    "status_description",
    "status_time_ns",
    "stable",
    "version",
    "version_tag",
    "reverts_to",
    "create_index",
    "modify_index",
    "job_modify_index",
)
#: when, by whom, from what and under which limits a version was submitted.
SUBMISSION = _defaults("submit_time_ns", "submitted_by", "commit", "restricted")
#: how the deployment of this one change is judged.
CHANGE = _defaults("is_undone_on_failure", "excused_groups")
#: what is recorded of a Compose project as a whole, and so does not hold for a job that has only a part of it.
PROJECT = _defaults("env_file_tasks", "mounts", "files_id")
#: which earlier versions have plain values.
PLAIN_VERSIONS = _defaults("plain_versions", "plain_files")

NOT_SPECIFICATION = HISTORY | SUBMISSION | CHANGE | PROJECT | PLAIN_VERSIONS
