"""Finds and removes what a set has created and no longer declares.

Theory: only a deletion from the folder removes an object. It stays while a file that was not read, or another set, may
declare it. Sets that declare one object all own it, and the last one that drops it removes it. A multiregion job is one
object in each region, so a region that the folder still names is never touched. What stays also keeps what it uses.
"""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from daemon.cli.apply import resources
from daemon.cli.apply.folder import Folder
from daemon.cli.apply.others import Others
from daemon.cli.apply.record import ADOPTED, Entry, Record
from daemon.cli.apply.resources import KINDS, Key, Resource
from daemon.cli.connection.session import Session
from daemon.cli.following import rollout
from daemon.cli.terminal.text import clean
from daemon.model.defaults import canonicalize
from daemon.model.errors import Conflict
from daemon.model.job import Job
from daemon.model.releases.rollout import Phase
from daemon.model.security.variable import JOBS

_NEVER = {"backup-target": "backups cannot be restored without it; `encamp backup-target delete` removes it"}


@dataclass
class LeftOver:
    """The recorded objects that the folder does not declare."""

    session: Session
    record: Record
    #: in the order in which they are removed.
    removable: list[Key] = field(default_factory=list)
    #: the objects that stay, each with the reason.
    kept: dict[Key, str] = field(default_factory=dict)
    #: the modify index of each object when it was first found, which is when the plan was made.
    planned: dict[Key, int] = field(default_factory=dict)
    _declared: set[Key] = field(default_factory=set)
    #: the objects as `find` has last read them.
    _stored: dict[Key, Any] = field(default_factory=dict)

    def find(self, folder: Folder, declared: Sequence[Resource]) -> None:
        """Fill `removable` and `kept`. The record forgets objects that are gone, or are not the set's to remove."""
        self.removable, self.kept, self._stored, entries = [], {}, {}, self.record.entries
        self._complete_record()
        self._declared = {key for each in declared for key in each.keys}
        missing = [key for key in entries if key not in self._declared and key.kind not in folder.skipped]
        unread, own = folder.unread() if missing else [], {}
        for key in sorted(missing, key=lambda key: (-KINDS.index(key.kind), key)):
            self.record.keep_lock()
            index = self._own_index(key)
            if doubt := next((each.reason for each in unread if each.may_declare(key)), ""):
                self.kept |= {key: doubt} if index is not None else {}
            elif index is None:
                del entries[key]
            else:
                own[key] = index
        if not own:
            return
        others = Others(self.session, self.record)
        why = others.declaring(folder)
        for key, index in own.items():
            if reason := _NEVER.get(key.kind) or why(key) or self._change_since_plan(key):
                self.kept[key] = reason
            else:
                self.removable.append(key)
            if any(each.entries.get(key, Entry()).create_index in (0, index) for each in others.sets):
                del entries[key]
        self._keep_used({key: each.key for each in declared for key in each.uses})

    def predecessors(self, key: Key, job: Job) -> list[Job]:
        """The removable jobs that have routes which this job of their namespace claims."""
        if not self.removable or not job.claims:
            return []
        route_ids = {claim.route.id for claim in canonicalize(job).claims}
        neighbours = (
            self._stored.get(other) for other in self.removable if other._replace(name=key.name) == key
        )
        running = (other for other in neighbours if other is not None and not other.stop)
        return [other for other in running if any(claim.route.id in route_ids for claim in other.claims)]

    def _change_since_plan(self, key: Key) -> str:
        """The reason to keep an object that somebody has written since the plan; "" if nobody has."""
        found = self._stored.get(key)
        if found is None:
            return ""
        index = found.job_modify_index if key.kind == "job" else found.modify_index
        # whoever stops a job does not want to keep it
        if self.planned.setdefault(key, index) == index or (key.kind == "job" and found.stop):
            return ""
        return "it was changed after the plan was made; the next run with -prune removes it unless it is declared"

    def _keep_used(self, users: dict[Key, Key]) -> None:
        """Keep what is used by an object that stays. `users`: an object -> a declared object that uses it."""
        count = len(users)
        # users come before what they use, except among jobs
        for key in sorted(self._stored, key=lambda key: (-KINDS.index(key.kind), key)):
            user = users.get(key)
            if key.kind == "variable" and key.name.startswith(f"{JOBS}/"):
                # the secrets of a Compose project of 0.6, which its earlier versions still read
                job = key._replace(kind="job", name=key.name.split("/")[2])
                user = job if job in self.kept or job in self._declared else None
            if user is not None and key in self.removable:
                self.removable.remove(key)
                self.kept[key] = f"the {user} uses it"
            if key in self.kept:
                users = dict.fromkeys(resources.used_by(key, self._stored[key]), key) | users
        if len(users) > count:
            self._keep_used(users)

    def keep_returned(self, folder: Folder) -> None:
        """Read the folder again, because somebody may have put a file back while the run waited for its jobs."""
        declared, unread = replace(folder).survey(self.record.keep_lock)
        for key in list(self.removable):
            doubt = next((each.reason for each in unread if each.may_declare(key)), "")
            if reason := "the folder declares it again" if key in declared else doubt:
                self.kept[key] = reason
                self.removable.remove(key)
        self._keep_used({})

    def _complete_record(self) -> None:
        """Learn the indexes that are unknown. Version 0.3 recorded only the first region of a multiregion job."""
        entries = self.record.entries
        for key in [key for key, entry in entries.items() if key.kind == "job" and not entry.create_index]:
            self.record.keep_lock()
            if (found := resources.stored(self.session, key)) is None:
                continue
            entries[key] = entries[key]._replace(create_index=found.create_index)
            for name in found.multiregion.names if found.multiregion else ():
                if (part := key._replace(region=name).seen_from(self.record.home)) not in entries:
                    there = resources.stored(self.session, part)
                    if there is None or there.multiregion:
                        entries[part] = Entry(there.create_index if there else 0)

    def _own_index(self, key: Key) -> int | None:
        """The create index of the object; None if it does not exist or the set has not created it."""
        index = self.record.entries[key].create_index
        if index == ADOPTED:
            return None
        if (found := resources.stored(self.session, key)) is not None:
            self._stored[key] = found
            return found.create_index if index in (0, found.create_index) else None
        if key.kind == "job" and not index:
            # a region registers a multiregion job only in its turn
            [part] = rollout.parts(self.session, key.namespace, key.name, [key.region or self.record.home])
            return 0 if part.phase == Phase.PENDING else None
        return None

    def remove(self, keys: Collection[Key]) -> None:
        """Remove these objects if `find` has found them removable. Needs the record's lock. Raises: EncampError."""
        try:
            for key in [each for each in self.removable if each in keys]:
                self.record.keep_lock()
                try:
                    resources.remove(self.session, key)
                except Conflict as error:
                    self.session.console.warn(clean(f"the {key} stays until a later run: {error.message}"))
                else:
                    del self.record.entries[key]
                    self.session.console.progress([clean(f"Removed the {key}.")])
                self.removable.remove(key)
        finally:
            self.record.save()
