"""Local images for tests, made of this machine's own programs: no registry is needed.

BUSYBOX is Debian's static busybox with all its applets; REDIS is Debian's redis-server with its shared
libraries and an entrypoint that behaves as the official image's does. Both are made by `docker import`. Their names are
the tests' own, because an engine that was already running may have other images under the public names.
Also a program: `python -m tests.support.images [ENDPOINT]` makes both.
"""

import io
import os
import re
import shutil
import subprocess
import sys
import tarfile
from pathlib import Path
from typing import Any

BUSYBOX = "encamp-test-busybox:1"
BUSYBOX_LATEST = "encamp-test-busybox:latest"
REDIS = "encamp-test-redis:3.2"
NGINX = "encamp-test-nginx:1"
POSTGRES = "encamp-test-postgres:1"
TRAEFIK = "encamp-test-traefik:3"
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

_PASSWD = (
    "root:x:0:0:root:/root:/bin/sh\nredis:x:999:999::/data:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/sh\n"
)
_GROUP = "root:x:0:\nredis:x:999:\nnogroup:x:65534:\n"
_ENTRYPOINT = """#!/bin/sh
set -e
# first argument is an option or a file: it is meant for redis-server
if [ "${1#-}" != "$1" ] || [ "${1%.conf}" != "$1" ]; then
    set -- redis-server "$@"
fi
if [ "$1" = redis-server ]; then
    shift
    case "$1" in
        *.conf) file=$1; shift; set -- "$file" --protected-mode no "$@" ;;
        *) set -- --bind 0.0.0.0 --protected-mode no "$@" ;;
    esac
    exec redis-server "$@"
fi
exec "$@"
"""
_POSTGRES = """#!/bin/sh
set -e
if [ "$(id -u)" = 0 ]; then
    chown nobody "$PGDATA"
    chmod 700 "$PGDATA"
    exec su -p nobody -c "exec $0"
fi
if [ ! -e "$PGDATA/PG_VERSION" ]; then
    initdb --no-sync --auth=trust --username=postgres
    echo "host all all all trust" >> "$PGDATA/pg_hba.conf"
fi
exec postgres -h 0.0.0.0
"""


class _Tree:
    """A root file system as a tar archive."""

    def __init__(self) -> None:
        self._buffer = io.BytesIO()
        self._tar = tarfile.open(fileobj=self._buffer, mode="w")
        self._seen: set[str] = set()

    def directory(self, name: str, mode: int = 0o755, owner: int = 0) -> None:
        parent = str(Path(name).parent)
        if parent not in (".", "/"):
            self.directory(parent)
        if name in self._seen:
            return
        self._seen.add(name)
        info = tarfile.TarInfo(name)
        info.type, info.mode = tarfile.DIRTYPE, mode
        info.uid = info.gid = owner
        self._tar.addfile(info)

    def file(self, name: str, data: bytes, mode: int = 0o644) -> None:
        # engines refuse a name that comes twice, as that of a library may
        if name in self._seen:
            return
        self._seen.add(name)
        self.directory(str(Path(name).parent))
        info = tarfile.TarInfo(name)
        info.size, info.mode = len(data), mode
        self._tar.addfile(info, io.BytesIO(data))

    def link(self, name: str, target: str) -> None:
        self.directory(str(Path(name).parent))
        info = tarfile.TarInfo(name)
        info.type, info.linkname = tarfile.SYMTYPE, target
        self._tar.addfile(info)

    def bytes(self) -> bytes:
        self._tar.close()
        return self._buffer.getvalue()


def _base(user: str = "redis") -> _Tree:
    """`user`: the name of the id 999."""
    busybox = shutil.which("busybox")
    assert busybox is not None, "busybox-static is not installed"
    tree = _Tree()
    for name, mode in (("tmp", 0o1777), ("root", 0o700), ("data", 0o777), ("proc", 0o755), ("sys", 0o755)):
        tree.directory(name, mode)
    tree.file("bin/busybox", Path(busybox).read_bytes(), 0o755)
    for applet in subprocess.check_output([busybox, "--list"], text=True).split():
        if applet != "busybox":
            tree.link(f"bin/{applet}", "busybox")
    tree.file("etc/passwd", _PASSWD.replace("redis", user).encode())
    tree.file("etc/group", _GROUP.replace("redis", user).encode())
    return tree


def busybox_tar() -> bytes:
    """The root file system of the busybox image."""
    return _base().bytes()


def with_programs(*names: str, user: str = "redis") -> _Tree:
    """Busybox, and these programs or modules with their shared libraries. One without a path goes into /usr/bin."""
    tree, libraries = _base(user), set[str]()
    for name in names:
        path = name if "/" in name else shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin")
        assert path is not None, f"{name} is not installed; see contrib/dev/prepare-machine"
        tree.file(str(Path("/usr/bin", name))[1:], Path(path).read_bytes(), 0o755)
        libraries |= set(
            re.findall(r"(?:=> )?(/\S+) \(0x", subprocess.check_output(["ldd", path], text=True))
        )
    for library in sorted(libraries):
        # the image has no ld.so.conf, so its loader looks only in the default folders
        place = library if library.startswith(("/lib", "/usr/lib")) else f"/usr/lib/{Path(library).name}"
        tree.file(place.lstrip("/"), Path(library).read_bytes(), 0o755)
    return tree


def redis_tar() -> bytes:
    """The root file system of the redis image."""
    tree = with_programs("redis-server", "redis-cli")
    tree.file("usr/local/bin/docker-entrypoint.sh", _ENTRYPOINT.encode(), 0o755)
    return tree.bytes()


def _has(client: Any, name: str) -> bool:
    import docker.errors

    try:
        client.inspect_image(name)
    except docker.errors.ImageNotFound:
        return False
    return True


def import_image(client: Any, name: str, tar: bytes, changes: list[str]) -> None:
    """`docker import` of a root file system."""
    repository, _, tag = name.rpartition(":")
    client.import_image_from_data(tar, repository=repository, tag=tag, changes=[f"ENV {PATH}", *changes])


def ensure_busybox(client: Any) -> None:
    """BUSYBOX and BUSYBOX_LATEST, unless they are there. `client`: a docker.APIClient."""
    if not _has(client, BUSYBOX):
        import_image(client, BUSYBOX, busybox_tar(), ['CMD ["sh"]'])
    if not _has(client, BUSYBOX_LATEST):
        client.tag(BUSYBOX, *BUSYBOX_LATEST.split(":"))


def ensure_redis(client: Any) -> None:
    """REDIS, unless it is there."""
    if not _has(client, REDIS):
        changes = [
            'ENTRYPOINT ["docker-entrypoint.sh"]',
            'CMD ["redis-server"]',
            "EXPOSE 6379",
            "WORKDIR /data",
        ]
        import_image(client, REDIS, redis_tar(), changes)


def postgres_image() -> tuple[bytes, list[str]]:
    """Its root file system, and the changes for `docker import`."""
    home, data = max(Path("/usr/lib/postgresql").iterdir()), "/var/lib/postgresql/data"
    parts = "bin/postgres bin/initdb bin/psql bin/pg_isready lib/plpgsql.so lib/dict_snowball.so"
    tree = with_programs(*(str(home / each) for each in parts.split()))
    for file in (*Path("/usr/share/postgresql", home.name).rglob("*"), Path("/usr/share/zoneinfo/UTC")):
        if file.is_file():
            tree.file(str(file)[1:], file.read_bytes())
    for name in (data[1:], "var/run/postgresql"):
        tree.directory(name, 0o777)
    tree.file("usr/local/bin/start-postgres", _POSTGRES.encode(), 0o755)
    changes = [f"ENV {PATH}:{home}/bin PGDATA={data} PGUSER=postgres", f"VOLUME {data}", "EXPOSE 5432"]
    return tree.bytes(), [*changes, 'CMD ["start-postgres"]']


def import_servers(client: Any, traefik: Path) -> None:
    """NGINX, POSTGRES and TRAEFIK, with the paths, ports and volumes of the official images."""
    tree = with_programs("nginx", "/usr/lib/nginx/modules/ngx_stream_module.so")
    for name in ("var/log/nginx", "var/lib/nginx", "run"):
        tree.directory(name)
    tree.file("etc/nginx/nginx.conf", b"events {}\nhttp { include conf.d/*.conf; }")
    tree.file("etc/nginx/conf.d/default.conf", b"server { listen 80; return 200 nginx; }")
    import_image(client, NGINX, tree.bytes(), ['CMD ["nginx", "-g", "daemon off;"]', "EXPOSE 80"])
    import_image(client, POSTGRES, *postgres_image())

    tree = with_programs("env")
    tree.file("usr/bin/traefik", traefik.read_bytes(), 0o755)
    import_image(client, TRAEFIK, tree.bytes(), ['ENTRYPOINT ["traefik"]'])


def main() -> None:
    """Make both images on the engine given as argument, or on the usual one."""
    import docker

    client = docker.APIClient(base_url=sys.argv[1] if len(sys.argv) > 1 else None, version="auto")
    try:
        ensure_busybox(client)
        ensure_redis(client)
    finally:
        client.close()


if __name__ == "__main__":
    main()
