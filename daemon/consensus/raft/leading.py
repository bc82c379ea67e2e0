"""Leading: replication to the other servers, and the commit of entries.

Theory: proposals are appended in memory. Once per step of the shell, `flush` sends new entries to every server whose
window has room, even before they are on the leader's own disk. The leader counts itself only for entries on its own
disk. Counting copies commits an entry only if it is of the leader's own term; older entries are committed with it. A
follower learns of commits from an empty append, so that its state advances without waiting for a heartbeat.
A leader that has not heard from a quorum of voters for an election timeout stops leading.
Pure.

Source: Raft paper 5.3, 5.4.2; thesis 6.2, 10.2.
"""

from daemon.consensus.port import Entry, EntryKind, Role
from daemon.consensus.raft.context import Context
from daemon.consensus.raft.log import UNKNOWN
from daemon.consensus.raft.messages import Append, AppendResponse, Heartbeat, HeartbeatResponse
from daemon.consensus.raft.progress import Progress, ProgressState
from daemon.consensus.raft.reads import Reads


class Leading:
    """The part of a core that is active while the server leads."""

    def __init__(self, context: Context, reads: Reads) -> None:
        self._context = context
        self._reads = reads
        #: server id -> its progress, sorted by id.
        self.peers: dict[str, Progress] = {}
        self.uncommitted_bytes = 0
        #: (server that needs a snapshot, minimum index of the snapshot); `take` returns each once.
        self.snapshots_wanted: list[tuple[str, int]] = []
        self._heartbeat_elapsed = 0
        self._quorum_elapsed = 0

    def start(self) -> None:
        """Become leader: start the term with an entry that commits all earlier ones."""
        context = self._context
        context.role = Role.LEADER
        context.leader = context.server_id
        context.rearm()
        self.peers = {}
        self._heartbeat_elapsed = self._quorum_elapsed = 0
        self.uncommitted_bytes = context.log.bytes_after(context.commit_index)
        self.follow_config()
        self.append(EntryKind.NOOP, (b"",))
        self._heartbeat()

    def stop(self) -> None:
        """Forget the other servers, because this one does not lead any more."""
        self.peers = {}
        self.snapshots_wanted.clear()

    def follow_config(self) -> None:
        """Apply a change of the members: add the new ones, and forget the removed ones."""
        context = self._context
        known = self.peers
        self.peers = {
            id_: known.get(id_) or Progress(id_, context.log.last_index + 1, context.options)
            for id_ in context.config.ids
            if id_ != context.server_id
        }

    def append(self, kind: EntryKind, batch: tuple[bytes, ...]) -> range:
        """Append new entries to the log; `flush` sends them."""
        context = self._context
        first = context.log.last_index + 1
        term = context.term
        context.append(
            tuple(Entry(index=first + n, term=term, kind=kind, data=data) for n, data in enumerate(batch))
        )
        self.uncommitted_bytes += sum(map(len, batch))
        return range(first, first + len(batch))

    def forget_unseen(self) -> bool:
        """Delete entries that are not on this server's disk, if it is the only member and has started its term."""
        context = self._context
        first = context.log.persisted_index + 1
        is_alone = context.config.ids == (context.server_id,)
        if context.role is not Role.LEADER or not is_alone or context.log.term(first - 1) != context.term:
            return False
        if first <= context.log.last_index:
            context.truncate(first)
            self.uncommitted_bytes = context.log.bytes_after(context.commit_index)
        return True

    # time ------------------------------------------------------------------------------------------------

    def tick(self) -> None:
        """Send heartbeats, and check that a quorum still answers."""
        context = self._context
        for peer in self.peers.values():
            peer.silent_ticks += 1
        self._quorum_elapsed += 1
        if self._quorum_elapsed >= context.options.election_ticks:
            self._quorum_elapsed = 0
            if not self._has_quorum():
                context.become_follower(context.term, "")
                return
        self._heartbeat_elapsed += 1
        if self._heartbeat_elapsed >= context.options.heartbeat_ticks:
            self._heartbeat()

    def _has_quorum(self) -> bool:
        """Whether a quorum of voters has answered since the last check."""
        config = self._context.config
        active = 0
        for voter in config.voters:
            peer = self.peers.get(voter)
            active += peer is None or peer.is_active
        for peer in self.peers.values():
            peer.is_active = False
        return active >= config.quorum

    def _heartbeat(self) -> None:
        context = self._context
        self._heartbeat_elapsed = 0
        for peer in self.peers.values():
            commit = self._heartbeat_commit(peer)
            context.send(Heartbeat(**context.head(peer.id), commit=commit, round=self._reads.round))
            peer.sent_commit = max(peer.sent_commit, commit)

    def _heartbeat_commit(self, peer: Progress) -> int:
        """The commit index for a server: never beyond the part of its log that is known to agree."""
        return min(peer.match, self._context.commit_index)

    # sending ---------------------------------------------------------------------------------------------

    def flush(self) -> None:
        """Send new entries to all servers."""
        if self._reads.open_round():
            self._heartbeat()
            self._reads.confirm(self.peers)
        for peer in self.peers.values():
            self._replicate(peer)

    def _replicate(self, peer: Progress) -> None:
        context = self._context
        last_index = context.log.last_index
        has_sent = False
        while peer.has_room and (peer.next <= last_index or peer.state is ProgressState.PROBE):
            if not self._send(peer):
                return
            has_sent = True
        if (
            not has_sent
            and peer.state is ProgressState.REPLICATE
            and peer.sent_commit < context.commit_index
            and peer.next > last_index
        ):
            self._send_empty(peer)

    def _send(self, peer: Progress) -> bool:
        """Send one append. False when the entries that the server needs are not in the log any more."""
        context = self._context
        log = context.log
        prev_term = log.term(peer.next - 1)
        if prev_term == UNKNOWN:
            peer.await_snapshot()
            self.snapshots_wanted.append((peer.id, log.mark_index))
            return False
        options = context.options
        entries = log.slice(peer.next, log.last_index, options.append_bytes_max, options.append_entries_max)
        context.send(
            Append(
                **context.head(peer.id),
                prev_index=peer.next - 1,
                prev_term=prev_term,
                commit=context.commit_index,
                entries=entries,
            )
        )
        peer.sent_commit = context.commit_index
        peer.sent(peer.next + len(entries) - 1, sum(len(entry.data) for entry in entries))
        return True

    def _send_empty(self, peer: Progress) -> None:
        """Send an append without entries: to report a commit, or to find out whether earlier entries have arrived."""
        context = self._context
        prev_term = context.log.term(peer.next - 1)
        if prev_term == UNKNOWN:
            peer.probe(peer.match + 1)
            return
        context.send(
            Append(
                **context.head(peer.id),
                prev_index=peer.next - 1,
                prev_term=prev_term,
                commit=context.commit_index,
            )
        )
        peer.sent_commit = context.commit_index

    # answers ---------------------------------------------------------------------------------------------

    def heard(self, peer: Progress) -> None:
        """Note that a server has answered in this term."""
        peer.is_active = True
        peer.silent_ticks = 0

    def on_append_response(self, peer: Progress, message: AppendResponse) -> None:
        """Handle that a server has entries on its disk, or cannot accept them yet."""
        self.heard(peer)
        if message.is_rejected:
            self._on_reject(peer, message)
            return
        is_new = peer.acked(message.index)
        if peer.state is ProgressState.PROBE or (
            peer.state is ProgressState.SNAPSHOT and peer.match >= self._context.log.mark_index
        ):
            peer.replicate()
        if is_new:
            self.maybe_commit()

    def _on_reject(self, peer: Progress, message: AppendResponse) -> None:
        """Handle a refused append: the logs differ earlier, so go back by up to a whole term."""
        log = self._context.log
        if message.index <= peer.match or peer.state is ProgressState.SNAPSHOT:
            return
        if peer.state is ProgressState.REPLICATE:
            peer.probe(peer.match + 1)
            return
        if message.index != peer.next - 1:
            return
        agree = min(message.hint_index, message.index - 1)
        while agree > log.mark_index and log.term(agree) > message.hint_term:
            agree -= 1
        peer.probe(agree + 1)

    def on_heartbeat_response(self, peer: Progress, message: HeartbeatResponse) -> None:
        """Handle the answer to a heartbeat. If no acknowledgement came since the last one, appends may be lost."""
        self.heard(peer)
        peer.round = max(peer.round, message.round)
        if peer.state is ProgressState.PROBE:
            peer.is_paused = False
        elif (
            peer.state is ProgressState.REPLICATE
            and peer.match < self._context.log.last_index
            and peer.match == peer.match_at_heartbeat
        ):
            self._send_empty(peer)
        peer.match_at_heartbeat = peer.match
        self._reads.confirm(self.peers)

    # commit ----------------------------------------------------------------------------------------------

    def maybe_commit(self) -> None:
        """Commit the entries that a quorum of voters has on disk."""
        context = self._context
        index = self._quorum_index()
        if index > context.commit_index and self._may_count(index):
            self.uncommitted_bytes -= sum(
                len(entry.data)
                for entry in context.log.slice(context.commit_index + 1, index, 1 << 62, 1 << 62)
            )
            context.commit_to(index)

    def _quorum_index(self) -> int:
        """The highest index that a quorum of voters has on disk."""
        config = self._context.config
        matches = sorted(
            self._own_match() if voter == self._context.server_id else self.peers[voter].match
            for voter in config.voters
        )
        return matches[len(matches) - config.quorum]

    def _own_match(self) -> int:
        return self._context.log.persisted_index

    def _may_count(self, index: int) -> bool:
        """Whether copies of this entry count: one of an older term may still be overwritten, despite its copies."""
        return self._context.log.term(index) == self._context.term

    # reports from the shell ------------------------------------------------------------------------------

    def report_unreachable(self, server_id: str) -> None:
        """Handle a lost connection: the appends on their way are lost too."""
        peer = self.peers.get(server_id)
        if peer is not None and peer.state is ProgressState.REPLICATE:
            peer.probe(peer.match + 1)

    def report_snapshot(self, server_id: str, ok: bool) -> None:
        """Handle that a snapshot has arrived at a server, or has failed."""
        peer = self.peers.get(server_id)
        if peer is None or peer.state is not ProgressState.SNAPSHOT:
            return
        peer.probe(peer.match + 1)
        # after a success, the acknowledgement may still be on its way; after a failure, the server may be down
        peer.is_paused = True
