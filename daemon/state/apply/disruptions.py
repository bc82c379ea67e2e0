"""Apply: voluntary stops of one job take effect one after the other. Pure.

Theory: the scheduler, restarts and volume operations decide at the same time, each from the state that it has read.
So each entry names the index of that state, and is refused if the job has had another voluntary stop since. The rule
of the budget itself is not applied here, because it could then never change without a new feature level.
"""

from collections.abc import Mapping

from daemon.model.errors import Conflict
from daemon.model.scheduling.disruption import Grant, JobDisruptions
from daemon.state.apply.draft import Draft, applies
from daemon.state.commands import DisruptionGrant
from daemon.state.job_index import JobKey

OVERTAKEN = "another operation has stopped an instance meanwhile"


@applies(DisruptionGrant)
def apply_grant(draft: Draft, command: DisruptionGrant) -> None:
    """Store all grants, or none."""
    keys = [(command.namespace, job_id) for job_id in command.grants]
    if any(is_overtaken(draft, key, command.budget_index) for key in keys):
        draft.changes.result = Conflict(OVERTAKEN)
        return
    for job_id, grants in command.grants.items():
        record_disruption(draft, (command.namespace, job_id), grants)


def is_overtaken(draft: Draft, key: JobKey, budget_index: int) -> bool:
    """Whether the job has had a voluntary stop after that index."""
    row = draft.tables.disruptions.get(key)
    return row is not None and row.modify_index > budget_index


def record_disruption(draft: Draft, key: JobKey, grants: Mapping[str, Grant]) -> None:
    """Note that this entry stops instances of the job, or allows their restarts."""
    if key not in draft.tables.jobs:
        return
    before = draft.tables.disruptions.get(key)
    earlier = before.grants if before is not None else {}
    kept = {alloc_id: grant for alloc_id, grant in earlier.items() if not grant.is_expired(draft.time_ns)}
    namespace, job_id = key
    row = JobDisruptions(
        namespace=namespace, job_id=job_id, grants={**kept, **grants}, modify_index=draft.index
    )
    draft.put(draft.tables.disruptions, row)
