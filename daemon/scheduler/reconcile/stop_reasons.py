"""The texts in a plan that say why an allocation stops or is replaced."""

from __future__ import annotations

STOPPED = "the job is stopped"
NOT_NEEDED = "not needed any more by the job's count"
GROUP_GONE = "the group is not part of the job any more"
NODE_LOST = "its node is down or gone"
MIGRATING = "it is being moved to another node"
RESCHEDULED = "it failed and is replaced by its reschedule policy"
UPDATED = "it is replaced because of an update of the job"
TAKEN_OVER = "a promoted canary has taken its place"
NOT_PROMOTED = "it is a canary of a deployment that has ended without promotion"
CANARY_MOVED = "it is a canary on a node that is being drained; another takes its place"
#: only for system jobs.
NOT_TARGETED = "the job does not ask for this node any more"
ASKED = "its stop was asked for"
