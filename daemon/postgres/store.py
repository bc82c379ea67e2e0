"""Patroni's store, on top of the record that the servers keep.

Theory: the record has a log entry for each change, so what changes all the time stays out of it. A member sends its
position in the log with every request, and Patroni's keys get the positions back when they are read. The dynamic
configuration is this member's own, and is never stored.
"""

import json
import logging
import shutil
import threading
import time
from collections.abc import Callable, Mapping
from copy import deepcopy
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from patroni import dcs
from patroni.exceptions import DCSError
from patroni.postgresql.mpp import Null

from daemon.model.storage import database
from daemon.model.storage.database import LEASE_S, Activity, Ask, Change, Member, Reply, Store, Sync
from daemon.postgres import node, volume
from daemon.postgres.configuration import NAME_PREFIX
from daemon.postgres.guard import News, now

_POSITIONS = ("xlog_location", "receive_lsn", "replay_lsn")
#: two segments of the log.
_FREE_BYTES_MIN = 32 << 20
_PAUSE_S = 0.1
_LONG_POLL_S = 5.0
_TABLES_EVERY_S = 30.0
_log = logging.getLogger(__name__)


class EncampStore(dcs.AbstractDCS):
    """`report` informs the guard, and `ask` makes one attempt within so many seconds."""

    def __init__(
        self,
        config: Any,
        report: Callable[[News, float], None],
        ask: Callable[[Ask, float], Reply] = node.ask,
    ) -> None:
        super().__init__({key: config[key] for key in ("name", "scope", "loop_wait")}, Null())
        self._dynamic = config["encamp"]["dynamic"]
        self._member = _member_name(config["name"])
        self._report = report
        self._attempt = ask
        self._retry_s = self._dynamic["retry_timeout"]
        self._data = config["postgresql"]["data_dir"]
        self._position = 0
        self._has_unlogged_rows = False
        self._store = Store()
        self._is_sync_in_doubt = False

    def _ask(self, change: Change | None = None) -> Reply:
        """Raises: DCSError, after `retry_timeout`."""
        deadline = now() + self._retry_s
        while True:
            sent_at = now()
            reply = self._attempt(
                Ask(change=change, position=self._position), min(node.ATTEMPT_S, deadline - sent_at)
            )
            if not reply.error:
                break
            self._is_sync_in_doubt |= isinstance(change, database.SetSync)
            if now() + 2 * _PAUSE_S >= deadline:
                _log.warning("no answer from the servers: %s", reply.error)
                raise DCSError(reply.error)
            time.sleep(_PAUSE_S)
        if isinstance(change, database.Acquire | database.Renew) and not reply.is_refused:
            self._report(News.PROOF, sent_at)
        self._store = reply.store
        return reply

    def _write(self, change: Change) -> bool:
        try:
            return not self._ask(change).is_refused
        except DCSError:
            return False

    def _note(self, key: str, text: str) -> bool:
        return self._store.notes.get(key) == text or self._write(database.SetNote(key=key, text=text))

    def _load_cluster(self, path: str, loader: Callable[[Any], Any]) -> dcs.Cluster:
        if threading.current_thread() is threading.main_thread():
            self._report(News.ALIVE, now())
        reply = self._ask()
        if self._is_sync_in_doubt and reply.store.leader == self._member:
            # a write without an answer could still name a standby that lacks commits by then; a new index rules it out
            reply = self._ask(database.SetSync(sync=reply.store.sync))
            self._is_sync_in_doubt = False
        return as_cluster(reply, self._dynamic)

    def touch_member(self, data: dict[str, Any]) -> bool:
        self._position = data.get("xlog_location", self._position)
        return self._describe(as_member(data))

    def _describe(self, member: Member) -> bool:
        is_full = shutil.disk_usage(self._data).free < _FREE_BYTES_MIN
        member = replace(member, is_full=is_full, has_unlogged_rows=self._has_unlogged_rows)
        return self._store.members.get(self._member) == member or self._write(
            database.Describe(member=member)
        )

    def attempt_to_acquire_leader(self) -> bool:
        return not self._ask(database.Acquire()).is_refused

    def take_leader(self) -> bool:
        return self.attempt_to_acquire_leader()

    def _update_leader(self, leader: dcs.Leader) -> bool:
        reply = self._ask(database.Renew())
        if reply.is_refused and reply.store.primary == self._member:
            # the lock has just expired, and nobody else has had it
            return self.attempt_to_acquire_leader()
        return not reply.is_refused

    def _delete_leader(self, leader: dcs.Leader) -> bool:
        return self._write(database.Release())

    def set_sync_state_value(self, value: str, version: Any = None) -> int | bool:
        wanted = dcs.SyncState.from_node(version, value)
        standbys = tuple(map(_member_name, wanted.voters))
        sync = Sync(leader=_member_name(wanted.leader or ""), standbys=standbys, index=version or 0)
        # a crash for lack of space looks like the loss of the standby
        own = self._store.members.get(self._member)
        if own is not None and not self._describe(own):
            return False
        try:
            reply = self._ask(database.SetSync(sync=sync))
        except DCSError:
            return False
        return False if reply.is_refused else reply.store.sync.index

    def set_failover_value(self, value: str, version: Any = None) -> bool:
        """Only the servers ask for a handover; Patroni can only end one."""
        if json.loads(value):
            return False
        return self._write(database.EndHandover(index=version or self._store.handover.index))

    def _write_status(self, value: str) -> bool:
        return self._note("retain_slots", json.dumps(json.loads(value).get("retain_slots", [])))

    def _write_failsafe(self, value: str) -> bool:
        return self._note("failsafe", value)

    def set_history_value(self, value: str) -> bool:
        """Only the latest line, which names the timeline: the whole would grow with every start."""
        return self._note("history", json.dumps(json.loads(value)[-1:]))

    def watch(self, _leader_version: Any, timeout: float) -> bool:
        is_woken = self.event.wait(timeout)
        self.event.clear()
        return is_woken

    def wake_on_changes(self, is_over: Callable[[], bool]) -> None:
        """End each `watch` as soon as the lock or the handover changes. It needs a thread of its own."""
        seen = Reply()
        while not is_over():
            request = Ask(position=self._position, wait_s=_LONG_POLL_S, after_index=seen.index)
            reply = self._attempt(request, node.ATTEMPT_S)
            if not reply.error:
                if (reply.store.leader, reply.store.handover) != (seen.store.leader, seen.store.handover):
                    self.wakeup()
                seen = reply
            time.sleep(1.0 if reply.error else _PAUSE_S)

    def watch_tables(self, is_over: Callable[[], bool]) -> None:
        """Look for unlogged rows. With many tables that takes a while, so it needs a thread of its own."""
        while not is_over():
            self._has_unlogged_rows = volume.has_unlogged_rows(Path(self._data))
            time.sleep(_TABLES_EVERY_S)

    @property
    def ttl(self) -> int:
        return int(LEASE_S)

    def _refuse(self, *_: Any, **__: Any) -> Any:
        return False

    # the launcher founds the database, the configuration is not the store's, and nothing may remove the record
    initialize = cancel_initialization = delete_cluster = delete_sync_state = _refuse
    set_config_value = set_ttl = set_retry_timeout = _write_leader_optime = _refuse
    _postgresql_cluster_loader = _mpp_cluster_loader = _refuse


def as_member(data: Mapping[str, Any]) -> Member:
    """The entry for what Patroni says about itself."""
    details = json.dumps({key: value for key, value in data.items() if key not in _POSITIONS}, sort_keys=True)
    return Member(activity=_activity(data), timeline=data.get("timeline", 0), details=details)


def _activity(data: Mapping[str, Any]) -> Activity:
    if data["state"] != "running":
        return Activity.STOPPED
    if data["role"] == "primary":
        return Activity.WRITING
    return Activity.STREAMING if data.get("replication_state") == "streaming" else Activity.WAITING


def as_cluster(reply: Reply, dynamic: dict[str, Any]) -> dcs.Cluster:
    """The record as Patroni's keys. A diverged member is left out, since it needs no slot."""
    store = reply.store
    members = {
        name: dcs.Member(reply.index, _patroni_name(name), None, _details(each, reply.positions.get(name)))
        for name, each in store.members.items()
        if each.activity is not Activity.DIVERGED
    }
    holder = members.get(store.leader) or dcs.Member(-1, _patroni_name(store.leader), None, {})
    slots = {dcs.slot_name_from_member_name(_patroni_name(name)): at for name, at in reply.positions.items()}
    retained = json.loads(store.notes.get("retain_slots", "[]"))
    handover = store.handover
    failover = {"leader": _patroni_name(handover.leader), "member": _patroni_name(handover.candidate)}
    standbys = ",".join(map(_patroni_name, store.sync.standbys))
    return dcs.Cluster(
        store.system_id,
        dcs.ClusterConfig(1, deepcopy(dynamic), 1),
        dcs.Leader(store.leader_index, None, holder) if store.leader else None,
        dcs.Status(reply.positions.get(store.primary, 0), slots, retained, None),
        list(members.values()),
        dcs.Failover.from_node(handover.index, failover) if any(failover.values()) else None,
        dcs.SyncState(store.sync.index, _patroni_name(store.sync.leader) or None, standbys or None, 0),
        dcs.TimelineHistory.from_node(reply.index, store.notes["history"])
        if "history" in store.notes
        else None,
        json.loads(store.notes.get("failsafe", "null")),
    )


def _details(member: Member, position: int | None) -> dict[str, Any]:
    details: dict[str, Any] = json.loads(member.details or "{}")
    return details | {"xlog_location": position} if position else details


def _patroni_name(member: str) -> str:
    return member and NAME_PREFIX + member


def _member_name(patroni_name: str) -> str:
    return patroni_name.removeprefix(NAME_PREFIX)
