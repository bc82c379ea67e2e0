"""Turns the state of a lone server into that of a rehearsal, without a second cluster to restore from."""

from daemon.model.storage.snapshots import BackupWriter


def rehearse(server):
    server.context.state.table("backup_writer").put("", BackupWriter(id="copy", is_rehearsal=True))
