"""Fills an empty volume with a copy of the primary's data.

Theory: the copy is made in a folder inside the data directory, which may itself be a mount point, and is then moved up.
That folder is removed last, so it marks a copy that is unfinished, also after a power loss.
"""

import json
import os
import subprocess
import time
from urllib.parse import urlsplit

from daemon.model.errors import InvalidInput
from daemon.model.storage.database import Activity, Briefing
from daemon.postgres import roles, volume
from daemon.postgres.first_process import has_ended, log_line
from daemon.postgres.image import Image
from daemon.postgres.presence import Presence

#: a release waits for as long as copies are made, so they must end.
_ATTEMPTS = 5
_RETRY_S = 2.0
#: a primary that has vanished is noticed within 30 s.
_CONNECTION = "connect_timeout=5 keepalives_idle=10 keepalives_interval=5 keepalives_count=4"


def clone(image: Image, briefing: Briefing, presence: Presence) -> None:
    """Raises: InvalidInput, Stopped."""
    if volume.entries(image.data):
        raise InvalidInput(
            f"{image.data} has files but no database; move them away, or set PGDATA to a new folder"
        )
    for _ in range(_ATTEMPTS):
        if _copy(image, briefing, presence):
            break
        volume.discard_unfinished_clone(image.data)
        time.sleep(_RETRY_S)
    else:
        raise InvalidInput(
            f"the copy of the primary's data has failed {_ATTEMPTS} times; the reason is above"
        )
    draft = image.data / volume.CLONE
    for path in list(draft.iterdir()):
        path.move_into(image.data)
    volume.sync_folder(image.data)
    draft.rmdir()
    volume.sync_folder(image.data)


def _copy(image: Image, briefing: Briefing, presence: Presence) -> bool:
    log_line("the volume is empty; waiting for a primary to copy from")
    store = presence.wait_for_store(lambda store: store.is_writable)
    source = urlsplit(json.loads(store.members[store.leader].details)["conn_url"])
    log_line(f"copying the data of {store.leader}")
    draft = image.data / volume.CLONE
    draft.mkdir(mode=0o700)
    volume.sync_folder(image.data)
    command = [
        str(image.programs / "pg_basebackup"),
        f"--pgdata={draft}",
        f"--dbname=host={source.hostname} port={source.port} user={roles.REPLICATION} {_CONNECTION}",
        *("--checkpoint=fast", "--wal-method=stream", "--no-manifest", "--no-password", "--no-clean"),
    ]
    # no commit waits for this connection, and its disk is busy
    variables = {"PGPASSWORD": briefing.password, "PGOPTIONS": "-c wal_sender_timeout=120s"}
    copying = subprocess.Popen(command, env=os.environ | variables)
    presence.activity = Activity.CLONING
    presence.wait(lambda: has_ended(copying))
    presence.activity = Activity.STOPPED
    return copying.returncode == 0
