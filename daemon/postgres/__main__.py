"""The launcher: the first process of the container. Its arguments are the image's entrypoint and command."""

import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

import msgspec

from daemon.model.errors import InvalidInput
from daemon.model.storage.database import Activity, Briefing, Initialize, Store
from daemon.postgres import cloning, copies, first_process, founding, guard, roles, volume
from daemon.postgres.configuration import NAME_PREFIX, write_configuration
from daemon.postgres.first_process import StopSignal, log_line
from daemon.postgres.image import Image, inspect_image
from daemon.postgres.login import read_login
from daemon.postgres.node import SECRETS
from daemon.postgres.presence import Presence, Stopped
from daemon.postgres.replay import replay
from daemon.postgres.settings import check_settings, read_settings


def main(command: Sequence[str]) -> int:
    stop = StopSignal()
    presence = Presence(stop)
    first_process.restore_locale()
    try:
        briefing = msgspec.json.decode((SECRETS / "postgres.json").read_bytes(), type=Briefing)
        image = inspect_image(command)
        _check(image, Path(briefing.volume_path).resolve())
        _serve(image, briefing, presence, stop)
    except InvalidInput as error:
        log_line(str(error))
        presence.leave()
        return 1
    except Stopped:
        presence.leave()
    return 0


def _check(image: Image, volume_path: Path) -> None:
    volume.check_place(image.data, volume_path, volume.mount_points())
    volume.check_version(image.data, volume_path, image.major)
    check_settings(image.options, image)


def _serve(image: Image, briefing: Briefing, presence: Presence, stop: StopSignal) -> None:
    store = presence.wait_for_store(lambda store: store.system_id or store.primary == briefing.member)
    if store.major not in ("", image.major):
        raise InvalidInput(
            f"the database is of PostgreSQL {store.major}, but the image has {image.major}; go back to an image of "
            f"{store.major}"
        )
    root = Path(briefing.volume_path).resolve()
    login = read_login()
    for_copy = copies.statements(root, login)
    volume.claim(image.data, root)
    volume.discard_unfinished_clone(image.data)
    if not store.system_id and not volume.has_database(image.data):
        founding.create(image, presence)
    volume.become_owner()
    first_process.forget_client_variables()
    if not volume.has_database(image.data):
        cloning.clone(image, briefing, presence)
    settings = read_settings(image)
    _remove_stale_locks(image, settings)
    if not store.system_id:
        replay(image, root, presence)
        founding.adopt(image, settings, for_copy + roles.statements(briefing.password), presence)
        copies.mark_done(root)
        initialize = Initialize(system_id=image.system_id(), major=image.major)
        store = presence.wait_for_store(lambda store: store.system_id, initialize)
    if _belongs(image, store, briefing.member):
        write_configuration(briefing, image, settings, login)
        guard.run_patroni(image.data, stop)
    if not stop.has_come:
        log_line("this data cannot follow the primary's, and is kept; waiting for an empty volume")
        _let_stand_alone(image)
        presence.activity = Activity.DIVERGED
        presence.wait(lambda: stop.has_come)
    _leave(image, briefing.member, presence)


def _remove_stale_locks(image: Image, settings: Mapping[str, str]) -> None:
    """They name a process of an earlier container, whose id another one may have here."""
    (image.data / "postmaster.pid").unlink(missing_ok=True)
    for folder in settings["unix_socket_directories"].split(","):
        (image.data / folder.strip() / f".s.PGSQL.{settings['port']}.lock").unlink(missing_ok=True)


def _belongs(image: Image, store: Store, member: str) -> bool:
    """Whether the data is that of the store's database. Raises: InvalidInput, if it is not even the primary's."""
    own = image.system_id()
    if own != store.system_id and member == store.primary:
        raise InvalidInput(
            f"{image.data} has the database {own}, but the standbys belong to {store.system_id}; put the right "
            "data back, or deploy once without `postgres` to go on with this one"
        )
    return own == store.system_id


def _leave(image: Image, member: str, presence: Presence) -> None:
    store = presence.leave()
    if store and store.primary == member:
        # it may have stopped while it was read-only
        _let_stand_alone(image)


def _let_stand_alone(image: Image) -> None:
    """Let the plain image start on the data as a writable server, whose log no member's slot keeps for ever.

    At each start, Patroni makes it a standby again, and creates the slots.
    """
    (image.data / "standby.signal").unlink(missing_ok=True)
    volume.drop_slots(image.data, NAME_PREFIX)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
