"""The steps of admission that keep colleagues from overwriting each other's releases."""

import shlex
from collections.abc import Iterator

from daemon.model.errors import Conflict
from daemon.model.releases.history import Origin, ReleaseNote, ReleaseWish
from daemon.model.storage.volume import VolumeKind
from daemon.server.submission import Submission
from daemon.state.job_versions import same_spec
from daemon.state.releases import locked


def refuse_other_origin(submission: Submission) -> None:
    """All laptops share one set of names, and many folders are called `app`. Raises: Conflict."""
    wish, job, state = submission.enclosure.release, submission.job, submission.state
    if wish is None or wish.origin is None or not wish.is_named_by_folder:
        return
    origins = state.releases(*job.key).history.origins
    verdicts = [wish.origin.is_same_project(each) for each in origins]
    if any(verdicts) or False not in verdicts:
        return
    if any(map(wish.origin.is_same_project, _folders_in_place(submission))):
        return
    if submission.current is None and not (
        state.volumes.bindings(*job.key) or job.key in state.table("waiting_env")
    ):
        return
    raise Conflict(
        f'nothing was released: the name "{job.id}", which this project has from its folder, belongs to the project '
        f"from {origins[0]}, with its data and values. Give this one another name, with `name:` in its file. If both "
        f"are the same project, add `-name {shlex.quote(job.id)}` once",
        reason="other_origin",
    )


def _folders_in_place(submission: Submission) -> Iterator[Origin]:
    """The folder in which the stored project runs is its own, also once a restore has put it on another machine."""
    state, current = submission.state, submission.current
    for volume in state.volumes.of_job(current) if current is not None else ():
        is_own_folder = volume.kind is VolumeKind.FOLDER and volume.owner == submission.job.id
        if is_own_folder and (node := state.node(volume.node_id)):
            yield Origin(machine=node.attributes.get("unique.hostname", ""), folder=volume.host_path)


def refuse_early(submission: Submission) -> None:
    """Tell a command what the log would refuse, before it builds, backs up or writes anything. Raises: Conflict."""
    job, current = submission.job, submission.current
    assert current is not None
    releases = submission.state.releases(*job.key)
    wish = submission.enclosure.release or ReleaseWish()
    lock = releases.history.lock
    # until its images are built, a project that has changed may look unchanged
    if lock is not None and job.is_project and submission.request.job.enclosure and not wish.is_declared:
        raise locked(job.id, lock)
    refusal = releases.refusal(job, ReleaseNote(seen_version=wish.seen_version))
    if refusal is not None and not same_spec(current, job):
        raise refusal
