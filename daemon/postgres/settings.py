"""The user's settings, as the server itself reads them from its files and arguments."""

from collections.abc import Mapping
from pathlib import Path

from daemon.model.errors import InvalidInput
from daemon.postgres.image import Image, output_of

#: Patroni replaces these with its own defaults, unless it is told them. Each has the least value that it accepts.
MINIMUMS = {
    "max_connections": 25,
    "max_wal_senders": 3,
    "max_replication_slots": 4,
    "max_worker_processes": 2,
    "max_locks_per_transaction": 32,
    "max_prepared_transactions": 0,
    "wal_keep_size": 128,
}
#: so it does with these.
CHOICES = ("wal_level", "wal_log_hints", "track_commit_timestamp")
_DEFEATING = {
    "wal_level": ("minimal",),
    "max_wal_senders": ("0",),
    "fsync": ("off",),
    "synchronous_commit": ("off", "local"),
    "hot_standby": ("off",),
}
_OTHERS = (
    *(
        "data_directory",
        "config_file",
        "hba_file",
        "ident_file",
        "unix_socket_directories",
        "listen_addresses",
    ),
    *("port", "cluster_name", "max_slot_wal_keep_size", "wal_sender_timeout", "wal_receiver_timeout"),
    *("synchronous_standby_names", "primary_conninfo", "archive_mode"),
)


def read_settings(image: Image) -> dict[str, str]:
    """Those that matter to replication; numbers are in their base units. Raises: InvalidInput."""
    names = {*MINIMUMS, *CHOICES, *_DEFEATING, *_OTHERS}
    settings = {name: output_of(image.server("-C", name)) for name in sorted(names)}
    check_settings(settings, image)
    return settings


def check_settings(settings: Mapping[str, str], image: Image) -> None:
    """Raises: InvalidInput, for the first that defeats replication. One that is missing is fine."""
    remedy = "remove it from the command, postgresql.conf or postgresql.auto.conf"
    for name, values in _DEFEATING.items():
        if settings.get(name) in values:
            raise InvalidInput(f"the setting {name}={settings[name]} defeats replication; {remedy}")
    # as an argument, even an empty one would win against Patroni's
    if settings.get("synchronous_standby_names") or "synchronous_standby_names" in image.options:
        raise InvalidInput(f"the setting synchronous_standby_names is encamp's to choose; {remedy}")
    if Path(settings.get("data_directory", image.data)).resolve() != image.data:
        raise InvalidInput(f"the setting data_directory differs from PGDATA, which is {image.data}; {remedy}")
