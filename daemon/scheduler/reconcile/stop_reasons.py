"""The texts in a plan that say why an allocation stops or is replaced."""

from __future__ import annotations

from daemon.model.alloc import NODE_LOST as NODE_LOST

STOPPED = "the job is stopped"
NOT_NEEDED = "it exceeds the group's count"
GROUP_GONE = "the group is not part of the job any more"
MIGRATING = "it is being moved to another node"
RESCHEDULED = "it failed and is replaced by its reschedule policy"
UPDATED = "it is replaced because of an update of the job"
TAKEN_OVER = "a promoted canary has replaced it"
NOT_PROMOTED = "it is a canary of a deployment that has ended without promotion"
CANARY_MOVED = "it is a canary on a draining node; a new canary replaces it"
ASKED = "a stop was requested"
#: only for system jobs.
NOT_TARGETED = "the job does not target this node any more"
