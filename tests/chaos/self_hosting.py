"""The round that follows docs/manual/self-hosting.md, on spare machines that form a cluster of their own."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.chaos import django_images
from tests.chaos.clients import Repeated
from tests.chaos.cluster import Cluster
from tests.chaos.machine import DATA, Machine
from tests.chaos.programs import Failure, Refusal, retry
from tests.chaos.reader import Reader, blocks_in, read_page, section
from tests.chaos.registry import REGISTRY, registry_for, trust_registry
from tests.support import images

_FOLDER = "/srv/photos"
_LIBRARY = f"{DATA}/library"
_BACKUPS = "photo-backups"
_COMPOSE = "chaos/compose/bin/docker-compose"
#: those of stack/photos/photos.py. The second loses data, and the third cannot migrate.
_VERSIONS = (1, 2, 3)
_QUESTIONS = ("node allow", "rollback -with-data", "delete -superseded", "cluster recover", "cluster remove")
_DIFFERENCES = {
    # the share of these machines is a folder of their host
    '"/mnt/backups/encamp"': '"/mnt/backups/encamp"\nlocal = true',
    "/mnt/backups/encamp": f"/mnt/share/{_BACKUPS}",
    "example/photos": f"{REGISTRY}/photos",
    "postgres:17": f"{REGISTRY}/postgres:17",
    "offsite.backup-target.hcl": "photos.backup-target.hcl",
    "m1": "m4",
    "m2": "m5",
    **{command: f"{command} -yes" for command in _QUESTIONS},
}


def install_compose(cache: Path) -> None:
    """Before the sandbox, which has no network. Needs micromamba, unless the cache has it."""
    if not (cache / _COMPOSE).exists():
        where = ("--prefix", (cache / _COMPOSE).parents[1], "--override-channels", "--channel", "conda-forge")
        subprocess.run(["micromamba", "create", "-qy", *where, "docker-compose"], check=True)


class Owner:
    """The reader of the page, at one of her machines."""

    def __init__(self, cluster: Cluster, machine: Machine) -> None:
        self._cluster = cluster
        self.machine = machine
        self._reader = Reader(cluster, machine)
        # the page's machines have the default settings
        machine.run("rm", "/etc/encamp/local.hcl")

    def follow(self, heading: str) -> None:
        self._reader.follow(*blocks_in(section(read_page("self-hosting.md", _DIFFERENCES), heading)))

    def encamp(self, line: str) -> str:
        self._cluster.timeline.remark(f"{self.machine.name}: encamp {line}")
        return self.machine.shell(f"cd {_FOLDER} && {self._cluster.command} {line}")

    def _fetch(self, path: str) -> set[str]:
        return set(self.machine.run("curl", "-q", "-fsS", "-m", "15", f"localhost:2283{path}").split())

    def add_photo(self) -> set[str]:
        return retry(lambda: self._fetch("/add"), 60)

    def require_photos(self, wanted: set[str]) -> None:
        """A photo counts if it is in both databases and in the library. Raises: Failure."""
        shown = retry(lambda: self._fetch("/"), 60)
        if shown != wanted:
            raise Failure(f"the library shows the photos {sorted(shown)}, and not {sorted(wanted)}")

    @contextmanager
    def no_failed_request(self) -> Iterator[None]:
        def visit() -> None:
            try:
                self._fetch("/")
            except Failure as failure:
                self._cluster.timeline.report(1, "planned-outage", "photos", str(failure))

        with Repeated(visit, 0.5):
            yield


def self_hosting(cluster: Cluster) -> None:
    """Adoption, a bad upgrade, a deleted file, and the loss of the only machine."""
    with cluster.operation("self-hosting"), registry_for(), _backups_in(cluster.share / _BACKUPS):
        with cluster.spare_machine() as first:
            owner = Owner(cluster, first)
            _start_with_compose(cluster, first)
            photos = _adopt(owner)
            photos = _upgrade_and_undo(owner, photos)
            photos = _lose_a_file(owner, photos)
            first.run("cp", "/etc/encamp/cluster.key", ".")
            # after the restores, so that a backup of the replaced directories would lack it
            photos |= owner.add_photo()
            owner.encamp("volume backup -job photos")
            _await_state_backup(cluster, owner)
        with cluster.spare_machine(number=5) as second:
            trust_registry(second)
            _recover(Owner(cluster, second), photos)


@contextmanager
def _backups_in(folder: Path) -> Iterator[None]:
    folder.mkdir()
    try:
        yield
    finally:
        shutil.rmtree(folder)


def _start_with_compose(cluster: Cluster, machine: Machine) -> None:
    trust_registry(machine)
    _push_images(cluster, machine)
    shutil.copy(cluster.engine.cache / _COMPOSE, cluster.share)
    page = read_page("self-hosting.md", _DIFFERENCES)
    machine.write(f"{_FOLDER}/compose.yaml", re.findall(r"(?s)```yaml\n(.*?)```", page)[0])
    machine.write(f"{_FOLDER}/.env", "DB_PASSWORD=secret\n")
    machine.run("./docker-compose", "--project-directory", _FOLDER, "up", "--wait", timeout_s=300)


def _push_images(cluster: Cluster, machine: Machine) -> None:
    python = django_images.python_tar(cluster.engine.cache), django_images.PYTHON_CHANGES
    for name, (archive, changes) in {"python:3": python, "postgres:17": images.postgres_image()}.items():
        (cluster.share / "image.tar").write_bytes(archive)
        options = [word for change in changes for word in ("--change", change)]
        machine.run("docker", "import", *options, "image.tar", f"{REGISTRY}/{name}")
    machine.run("docker", "push", f"{REGISTRY}/postgres:17")
    for version in _VERSIONS:
        name = f"{REGISTRY}/photos:{version}"
        arguments = (f"--build-arg=BASE={REGISTRY}/python:3", f"--build-arg=VERSION={version}")
        machine.run("docker", "build", *arguments, f"--tag={name}", "photos", timeout_s=300)
        machine.run("docker", "push", name)


def _adopt(owner: Owner) -> set[str]:
    photos = owner.add_photo() | owner.add_photo()
    owner.follow("1. Create a cluster of one machine")
    owner.follow("2. Adopt the project")
    photos |= owner.add_photo()
    owner.require_photos(photos)
    owner.follow("3. Take a backup, and prove it")
    return photos


def _upgrade_and_undo(owner: Owner, photos: set[str]) -> set[str]:
    owner.machine.shell(f"cd {_FOLDER} && sed s/photos:1/photos:3/ compose.yaml >next.yaml")
    with owner.no_failed_request():
        owner.encamp("job rehearse photos")
        try:
            owner.encamp("job rehearse -file next.yaml photos")
        except Refusal as refusal:
            if "nothing was submitted" in str(refusal):
                raise
        else:
            raise Failure("the rehearsal of an upgrade that cannot migrate has passed")
    photos |= owner.add_photo()
    owner.require_photos(photos)
    owner.follow("4. Upgrade")
    owner.require_photos(owner.add_photo())
    owner.follow("5. Undo the upgrade")
    owner.require_photos(photos)
    return photos


def _lose_a_file(owner: Owner, photos: set[str]) -> set[str]:
    owner.machine.run("rm", f"{_LIBRARY}/1.jpg")
    owner.require_photos(photos - {"1"})
    owner.follow("6. Get a deleted file back")
    owner.require_photos(photos)
    owner.machine.shell(f"rm {_LIBRARY}/*.jpg")
    owner.encamp("volume restore -in-place -job photos")
    owner.require_photos(photos)
    return photos


def _await_state_backup(cluster: Cluster, owner: Owner) -> None:
    """The leader stores the job's version within seconds of the data."""
    state = cluster.share / _BACKUPS / "servers.global/snapshots"

    def newest_s(*folders: Path) -> float:
        return max(file.stat().st_mtime for folder in folders for file in folder.iterdir())

    def check() -> None:
        volumes = {*(cluster.share / _BACKUPS).rglob("snapshots")} - {state}
        if newest_s(state) < newest_s(*volumes):
            raise Failure(f"{owner.machine.name} has not stored the state after the backup of a new version")

    retry(check, 60)


def _recover(owner: Owner, photos: set[str]) -> None:
    owner.follow("7. Recover from the loss of the machine")
    owner.require_photos(photos)
    owner.machine.shell(f"test -s {_FOLDER}/.env && test -s {_LIBRARY}/1.jpg")
    owner.encamp("deploy")
    owner.require_photos(photos | owner.add_photo())
    owner.encamp("volume backup -job photos")
    owner.encamp("job rehearse photos")
    # it exits with 1 for a warning
    owner.encamp("cluster status")
