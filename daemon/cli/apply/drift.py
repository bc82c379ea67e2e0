"""`apply -watch -heal`: makes the cluster match a commit again. It removes nothing, and repeats no batch job.

Theory: a job that was reverted after a failure differs from its file for a good reason. The record remembers it,
because a later `job scale` or `job stop` would hide the revert.
"""

from daemon.api.deployments import DEPLOYMENT_LIST
from daemon.api.rollouts import ROLLOUT_GET
from daemon.cli.apply.changes import Change, Run
from daemon.cli.apply.jobs import DeclaredJob
from daemon.cli.apply.resources import Key, stored
from daemon.cli.connection.session import Session
from daemon.model.job import Job
from daemon.model.releases.rollout import Phase


def correct_drift(run: Run) -> list[str]:
    """Returns why differences remain. Raises: EncampError."""
    record, commit = run.record, run.folder.commit
    if record.notes.get("commit") != commit:
        return ["the set was applied from another commit since; healing resumes with the next one"]
    changes, reverted = _drift(run)
    # taking the lock is a write, so a poll that finds nothing does without it
    if changes or reverted != record.notes.get("reverted", ""):
        with record.locked():
            if record.notes.get("commit") == commit:
                changes, record.notes["reverted"] = _drift(run)
                if changes:
                    run.session.console.progress([f"Healing to commit {commit[:12]}:", *run.lines(changes)])
                run.apply(changes, record.notes.get("pruning", ""))
    return [
        f"the deployment of the {each} has failed; it is left alone until the next commit"
        for each in reverted.splitlines()
    ]


def _drift(run: Run) -> tuple[list[Change], str]:
    """The changes to make, and the record's note about reverted jobs."""
    jobs, changes = {each.key: each for each in run.jobs}, []
    reverted = set(run.record.notes.get("reverted", "").splitlines())
    for change in run.plan():
        job = jobs.get(change.key)
        if job is not None and (job.digest or str(job.key) in reverted):
            continue
        phases = _phases(run.session, job) if job is not None else set()
        if Phase.FAILED in phases:
            reverted.add(str(change.key))
        elif phases <= {Phase.SUCCESSFUL}:
            changes.append(change)
    return changes, "\n".join(sorted(reverted))


def _phases(session: Session, job: DeclaredJob) -> set[Phase]:
    """Those of its multiregion deployment, during which regions differ from the file. An automatic revert is FAILED."""
    phases, is_by_hand = set(), False
    for key in job.keys:
        now = stored(session, key)
        row = (
            session.call(ROLLOUT_GET, id=key.name, **key.at(session)).rollout if job.job.multiregion else None
        )
        phases |= {row.phase} if row else set()
        if (
            now is not None
            and now.reverts_to >= 0
            and (not now.submitted_by or _follows_a_failure(session, key, now))
        ):
            phases.add(Phase.FAILED)
        elif row is None or (now is not None and now.job_modify_index > row.modify_index):
            is_by_hand = True
    # a failure before that change is in the record, unless the file has been corrected since
    return phases - {Phase.FAILED} if is_by_hand else phases


def _follows_a_failure(session: Session, key: Key, job: Job) -> bool:
    failed = session.call(DEPLOYMENT_LIST, job=key.name, status="failed", **key.at(session)).deployments
    return any(each.job_version == job.version - 1 for each in failed)
