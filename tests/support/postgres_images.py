"""Stand-ins for the official PostgreSQL images, which cannot be pulled here.

They have those images' paths, user, volume and stop signal, and an entrypoint that behaves as their manual describes.
The programs are this machine's: Debian's, or those of a conda environment.
"""

import hashlib
import re
import subprocess
from pathlib import Path
from typing import Any

from tests.support import images

UID = 999
_PROGRAMS = "postgres initdb psql pg_ctl pg_isready pg_controldata pg_basebackup pg_waldump pg_dump pg_dumpall pgbench"
_MODULES = ("plpgsql.so", "dict_snowball.so", "libpqwalreceiver.so", "pgoutput.so", "utf8_and_iso8859_1.so")
_ENTRYPOINT = """#!/bin/sh
set -e
case "$1" in -*) set -- postgres "$@" ;; esac
[ "$1" = postgres ] || exec "$@"

mkdir -p "$PGDATA"
chmod 700 "$PGDATA" || true
if [ "$(id -u)" = 0 ]; then
    chown -R postgres "$PGDATA"
    HOME=/var/lib/postgresql exec /usr/bin/setpriv --reuid=999 --regid=999 --clear-groups "$0" "$@"
fi
[ ! -s "$PGDATA/PG_VERSION" ] || exec "$@"

: "${POSTGRES_USER:=postgres}"
: "${POSTGRES_DB:=$POSTGRES_USER}"
export POSTGRES_USER POSTGRES_DB
if [ -z "$POSTGRES_PASSWORD" ] && [ "$POSTGRES_HOST_AUTH_METHOD" != trust ]; then
    echo "A new database needs POSTGRES_PASSWORD." >&2
    exit 1
fi
echo "${POSTGRES_PASSWORD:-unused}" |
    initdb --no-sync --auth=trust --username="$POSTGRES_USER" --pwfile=/dev/stdin $POSTGRES_INITDB_ARGS
echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >> "$PGDATA/pg_hba.conf"

options=
for word in "$@"; do options="$options '$word'"; done
pg_ctl --wait start -o "${options#" 'postgres'"} -c listen_addresses= -p 5432"
sql() { PGHOST= psql -v ON_ERROR_STOP=1 --no-psqlrc -U "$POSTGRES_USER" "$@"; }
[ "$POSTGRES_DB" = postgres ] || sql -d postgres -c "CREATE DATABASE \\"$POSTGRES_DB\\""
for script in /docker-entrypoint-initdb.d/*; do
    case "$script" in
        *.sh) . "$script" ;;
        *.sql) sql -d "$POSTGRES_DB" -f "$script" ;;
    esac
done
pg_ctl --wait stop -m fast
exec "$@"
"""


def debian_home() -> Path:
    return max(Path("/usr/lib/postgresql").iterdir())


def official_image(home: Path | None = None, *, layout_18: bool = False) -> tuple[bytes, list[str]]:
    """Its root file system, and the changes for `docker import`.

    `home`: the directory with PostgreSQL's `bin`. `layout_18`: the volume is /var/lib/postgresql, and the data is in
    VERSION/docker below it.
    """
    home = home or debian_home()
    version = subprocess.check_output([home / "bin/postgres", "-V"], text=True)
    major = re.findall(r"\d+", version)[0]
    modules = [str(path) for name in _MODULES for path in home.glob(f"lib/**/{name}")]
    programs = [str(home / "bin" / name) for name in _PROGRAMS.split()]
    tree = images.with_programs("setpriv", *programs, *modules, user="postgres")
    for file in _data_files(home, major):
        content = file.read_bytes()
        if file.name == "postgresql.conf.sample":
            content += b"listen_addresses = '*'\n"
        tree.file(str(file)[1:], content)
    volume = "/var/lib/postgresql" if layout_18 else "/var/lib/postgresql/data"
    data = f"{volume}/{major}/docker" if layout_18 else volume
    for name in ("var/lib/postgresql", volume[1:], "var/run/postgresql"):
        tree.directory(name, 0o1777, owner=UID)
    tree.directory("docker-entrypoint-initdb.d")
    tree.file("usr/local/bin/docker-entrypoint.sh", _ENTRYPOINT.encode(), 0o755)
    return tree.bytes(), [
        f"ENV {images.PATH}:{home}/bin PGDATA={data} PG_MAJOR={major} LANG=C.utf8",
        f"VOLUME {volume}",
        "EXPOSE 5432",
        'ENTRYPOINT ["docker-entrypoint.sh"]',
        'CMD ["postgres"]',
    ]


def ensure_official(client: Any, home: Path | None = None, *, layout_18: bool = False) -> str:
    """The name of that image on an engine, with the stop signal SIGINT, which `docker import` alone cannot set."""
    recipe = f"{Path(__file__).read_text()} {home or debian_home()} {layout_18}"
    name = f"encamp-test-official-postgres:{hashlib.sha256(recipe.encode()).hexdigest()[:12]}"
    if client.images(name):
        return name
    images.import_image(client, f"{name}-draft", *official_image(home, layout_18=layout_18))
    container = client.create_container(f"{name}-draft", stop_signal="SIGINT")
    try:
        client.commit(container, *name.split(":"))
    finally:
        client.remove_container(container, v=True)
    return name


def _data_files(home: Path, major: str) -> list[Path]:
    if home == Path("/usr/lib/postgresql", major):
        found = [*Path("/usr/share/postgresql", major).rglob("*"), Path("/usr/share/zoneinfo/UTC")]
    else:
        patterns = ("*.*", "extension/plpgsql*", "timezonesets/*", "tsearch_data/*", "zoneinfo/UTC")
        found = [path for pattern in patterns for path in home.glob(f"share/{pattern}")]
    return [path for path in (*found, *Path("/usr/lib/locale/C.utf8").rglob("*")) if path.is_file()]
