"""Patroni's configuration, made from the briefing and the user's settings.

Theory: all of it is in memory, outside the data. So the plain image can start on that data at any time, the password
is on no disk, and a full disk does not keep Patroni from changing a setting. The user's own files are only read.
"""

import json
import shlex
import shutil
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from daemon.model.storage.database import Briefing
from daemon.model.storage.wal_archive import SEGMENT_S, SPOOL
from daemon.postgres import roles
from daemon.postgres.image import Image, as_arguments
from daemon.postgres.login import Login
from daemon.postgres.runtime import PYTHON_SCRIPT
from daemon.postgres.settings import CHOICES, MINIMUMS

#: the same in every container, because Patroni recovers from a crash with the arguments of the last start.
FOLDER = Path("/dev/shm/encamp-postgres")
PATRONI_FILE = FOLDER / "patroni.json"
#: before a member's name in Patroni. It tells the members' replication slots from the user's.
NAME_PREFIX = "encamp_"
API_PORT = 8008
#: commits wait so long for a standby that has fallen silent.
_SILENCE_MS = 10_000
#: arguments that Patroni's files replace.
_REPLACED = ("config_file", "data_directory", "primary_conninfo", "primary_slot_name")


def write_configuration(briefing: Briefing, image: Image, settings: Mapping[str, str], login: Login) -> None:
    shutil.rmtree(FOLDER, ignore_errors=True)
    FOLDER.mkdir(mode=0o700)
    (FOLDER / "pg_hba.conf").write_bytes(roles.ACCESS_RULES.encode() + _users_rules(image, settings))
    # Patroni writes it at the first start, but may need it earlier
    (FOLDER / "postgresql.conf").write_text(f"include '{settings['config_file']}'\n")
    configuration = patroni_configuration(briefing, image, settings)
    configuration["encamp"]["login"] = login
    PATRONI_FILE.write_text(json.dumps(configuration))


def _users_rules(image: Image, settings: Mapping[str, str]) -> bytes:
    """From version 16 on, a reload reads the user's file again."""
    if int(image.major) >= 16:
        return f'include "{settings["hba_file"]}"\n'.encode()
    return Path(settings["hba_file"]).read_bytes()


def patroni_configuration(briefing: Briefing, image: Image, settings: Mapping[str, str]) -> dict[str, Any]:
    """The part `encamp` is for `patroni_process`."""
    api = f"{briefing.address}:{API_PORT}"
    admin = {"username": roles.ADMIN, "password": briefing.password}
    replication = {"username": roles.REPLICATION, "password": briefing.password}
    enforced = _enforced(image, settings) | _archiving(briefing, image, settings)
    options = {name: value for name, value in image.options.items() if name not in _REPLACED}
    return {
        "name": NAME_PREFIX + briefing.member,
        "scope": settings["cluster_name"] or "postgres",
        "log": {
            "deduplicate_heartbeat_logs": True,
            "format": "%(asctime)s patroni %(levelname)s: %(message)s",
        },
        "restapi": {"listen": api, "connect_address": api, "authentication": admin},
        "watchdog": {"mode": "off"},
        "postgresql": {
            "data_dir": str(image.data),
            "bin_dir": str(image.programs),
            "config_dir": str(FOLDER),
            "custom_conf": settings["config_file"],
            "pgpass": str(FOLDER / "pgpass"),
            "listen": f"{_listen_addresses(briefing, settings)}:{settings['port']}",
            "connect_address": f"{briefing.address}:{settings['port']}",
            "use_unix_socket": True,
            "use_unix_socket_repl": True,
            "authentication": {"superuser": admin, "replication": replication, "rewind": replication},
            # only so does Patroni look for a divergence; `patroni_process` reports it instead
            "remove_data_directory_on_diverged_timelines": True,
            "parameters": enforced | {"wal_retrieve_retry_interval": "1s"},
        },
        "encamp": {"dynamic": _dynamic(briefing, settings), "arguments": as_arguments(options | enforced)},
    }


def _listen_addresses(briefing: Briefing, settings: Mapping[str, str]) -> str:
    addresses = settings["listen_addresses"].replace(",", " ").split()
    if {"*", "0.0.0.0", briefing.address}.isdisjoint(addresses):
        addresses.append(briefing.address)
    return ",".join(addresses)


def _enforced(image: Image, settings: Mapping[str, str]) -> dict[str, str]:
    """Settings that win against the user's, from which they are made."""
    enforced = {
        "hba_file": str(FOLDER / "pg_hba.conf"),
        "ident_file": settings["ident_file"],
        "unix_socket_directories": f"{FOLDER},{settings['unix_socket_directories']}".rstrip(","),
    }
    for name in ("wal_sender_timeout", "wal_receiver_timeout"):
        enforced[name] = str(min(int(settings[name]) or _SILENCE_MS, _SILENCE_MS))
    if settings["max_slot_wal_keep_size"] == "-1":
        disk_mb = shutil.disk_usage(image.data).total // 2**20
        enforced["max_slot_wal_keep_size"] = f"{min(disk_mb // 10, 16384)}MB"
    return enforced


def _archiving(briefing: Briefing, image: Image, settings: Mapping[str, str]) -> dict[str, str]:
    """None for a user who archives the log. The node turns it on and off with the spool, which needs no restart."""
    if settings["archive_mode"] != "off":
        return {}
    spool = shlex.quote(f"{briefing.volume_path}/{SPOOL}").replace("%", "%%")
    limit_bytes = min(shutil.disk_usage(image.data).total // 10, 16 << 30)
    return {
        "archive_mode": "always",
        "archive_timeout": f"{SEGMENT_S}s",
        "archive_library": "",
        "archive_command": f"test ! -d {spool} || {PYTHON_SCRIPT} -m daemon.postgres.spool %p {spool} {limit_bytes}",
    }


def _dynamic(briefing: Briefing, settings: Mapping[str, str]) -> dict[str, Any]:
    """What Patroni would otherwise keep in its store."""
    numbers = {name: max(int(settings[name]), least) for name, least in MINIMUMS.items()}
    return {
        # the least that it accepts. The lease is the store's, whatever this says
        "ttl": 20,
        "loop_wait": 1,
        "retry_timeout": 5,
        "synchronous_mode": True,
        "synchronous_mode_strict": briefing.strict and briefing.standby > 0,
        "failsafe_mode": True,
        # the recorded standby has every acknowledged commit, however much else it lacks
        "maximum_lag_on_failover": 2**62,
        "primary_start_timeout": 15,
        "primary_stop_timeout": 30,
        "postgresql": {"parameters": numbers | {name: settings[name] for name in CHOICES}},
    }
