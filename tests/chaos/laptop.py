"""A user's computer, outside the private network. It runs only while a round uses it: see docs/chaos.md."""

import shlex
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from tests.chaos import network
from tests.chaos.cluster import Cluster
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, retry, run
from tests.chaos.sandbox import PATH, WORK
from tests.support.browser import chromium

if TYPE_CHECKING:
    from playwright.sync_api import Page

#: has no root, but may use the container engine.
USER = "alice"
#: where the laptop reaches the cluster, once that has a route for its web UI.
URL = f"https://{network.UI_HOST_NAME}"

_HOME = Path("/home", USER)
_USER_ID = 4646
#: after the cluster's machines and the spare one.
_NUMBER = 5
_NEXT_ADDRESS = f"{network.SUBNETS['wan']}.55"
_BROWSER_TIMEOUT_MS = 60_000
_AUTHORITIES = Path("/etc/ssl/certs/ca-certificates.crt")
_ENVIRONMENT = (
    f"HOME={_HOME}",
    f"USER={USER}",
    f"PATH={_HOME}/.local/bin:{PATH}",
    "LANG=C.UTF-8",
    # a Python from conda-forge has a list of its own
    f"SSL_CERT_FILE={_AUTHORITIES}",
)
_AS_USER = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--init-groups", "env", "-i", "-C", str(_HOME))


def invite(cluster: Cluster, rights: str) -> str:
    """Give the web UI its route, and return the line that `cluster invite` prints for the user. Raises: Failure."""
    cluster.encamp(f"ingress ui {network.UI_HOST_NAME}")
    retry(lambda: run("curl", "-q", "-fsS", *_outside_options(cluster), f"{URL}/ui/"), 120)
    return cluster.encamp(f"cluster invite {USER} {rights} -url {URL}").strip()


def _outside_options(cluster: Cluster) -> tuple[str | Path, ...]:
    address = cluster.machines[0].public_address
    return "--cacert", network.ACME_ROOT, "--resolve", f"{network.UI_HOST_NAME}:443:{address}"


class Laptop(Machine):
    """`run` is for root, as on the other machines. All that this class adds is done by the user."""

    networks = ("wan",)

    @classmethod
    @contextmanager
    def of(cls, cluster: Cluster) -> Iterator[Laptop]:
        """Booted, with the encamp and the engine of the cluster, but without an invitation. Raises: Failure."""
        directory = WORK / "laptop"
        with ExitStack() as cleanup:
            (directory / "share").mkdir(parents=True)
            cleanup.callback(shutil.rmtree, directory)
            installation = cluster.installation._replace(directories=[])
            laptop = cls(
                _NUMBER, directory, cluster.cgroup, installation, engine=cluster.engine, name="laptop"
            )
            for number, folder in enumerate(cluster.installation.directories):
                view = cleanup.enter_context(_readable_by_all(folder, directory / f"view-{number}"))
                laptop.show(view, at=folder)
            cleanup.callback(laptop.remove)
            laptop._install_desktop(installation.command)
            laptop.boot()
            laptop.run("systemctl", "start", laptop.engine.unit)
            laptop.shell("docker version")
            laptop.trust(network.ACME_ROOT.read_text())
            yield laptop

    def _install_desktop(self, command: Path) -> None:
        root = self.root_disk.place
        run("cp", "-a", "/etc/fonts", root / "etc")
        (root / "etc/chromium.d").mkdir()
        (root / "etc/chromium.d/README").touch()
        with (root / "etc/passwd").open("r+") as users:
            # in place of a user of this computer with that name
            others = [line for line in users if not line.startswith(f"{USER}:")]
            users.seek(0)
            users.writelines([f"{USER}:x:{_USER_ID}:{_USER_ID}::{_HOME}:/bin/sh\n", *others])
            users.truncate()
        groups = (root / "etc/group").read_text().splitlines()
        groups = [
            f"{line.rpartition(':')[0]}:{USER}" if line.startswith("docker:") else line for line in groups
        ]
        (root / "etc/group").write_text("\n".join([f"{USER}:x:{_USER_ID}:", *groups, ""]))
        self.write(".docker/config.json", self.engine.docker_config())
        self.write(".local/bin/encamp", f'#!/bin/sh\nexec {shlex.quote(str(command))} "$@"\n')
        (self.home / ".local/bin/encamp").chmod(0o755)

    @property
    def home(self) -> Path:
        """Where this computer sees it."""
        return self.root_disk.place / _HOME.relative_to("/")

    def shell(self, line: str, *, timeout_s: float = 600) -> str:
        """The standard output of a line that the user types in the home directory. Raises: Failure."""
        return run("sh", "-c", line, prefix=self._as_user(), timeout_s=timeout_s)

    def _as_user(self) -> tuple[str, ...]:
        engine = ["CONTAINER_HOST=unix:///run/podman/podman.sock"] if self.engine.driver == "podman" else []
        return (*self.inside(), *_AS_USER, *_ENVIRONMENT, *engine)

    def write(self, name: str, content: str | bytes) -> None:
        """Save a file below the home directory."""
        file = self.home / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content.encode() if isinstance(content, str) else content)
        run("chown", "-R", f"{_USER_ID}:{_USER_ID}", self.home)

    @contextmanager
    def travelling(self) -> Iterator[None]:
        """It has no network meanwhile, and then another address. No peer is told, so no connection is closed."""
        self.run("ip", "-4", "address", "flush", "dev", "wan")
        try:
            yield
        finally:
            self.run("ip", "address", "add", f"{_NEXT_ADDRESS}/24", "dev", "wan")
            self.run("ip", "route", "replace", "default", "via", network.OUTSIDE)

    def trust(self, certificate: str) -> None:
        """Add a certificate authority to the system and to the browser."""
        with (self.root_disk.place / _AUTHORITIES.relative_to("/")).open("a") as bundle:
            bundle.write(certificate)
        self.write("authority.pem", certificate)
        self.shell("mkdir -p .pki/nssdb && certutil -d sql:.pki/nssdb -A -t C,, -n $$ -i authority.pem")

    @contextmanager
    def browser(self) -> Iterator[Page]:
        """A tab of Playwright in the user's Chromium, with a new profile. What it waits for in vain is a Failure."""
        from playwright.sync_api import Error

        starter = self.root_disk.place.with_name("chromium")
        starter.write_text(f'#!/bin/sh\nexec {shlex.join(self._as_user())} chromium "$@"\n')
        starter.chmod(0o755)
        try:
            with chromium(starter, host_names=network.HOST_NAMES) as browser:
                page = browser.new_page()
                page.set_default_timeout(_BROWSER_TIMEOUT_MS)
                try:
                    yield page
                except Error as error:
                    raise Failure(f"{error.message}\nThe browser shows: {page.inner_text('body')}") from None
        except Error as error:
            raise Failure(f"Chromium has failed: {error.message}") from None


def sign_in(page: Page, url: str, pasted: str) -> None:
    """Open a view of the web UI, and paste a token or an invitation into its form."""
    page.goto(url)
    page.get_by_label("Token").fill(pasted)
    page.get_by_role("button", name="Sign in", exact=True).click()


@contextmanager
def _readable_by_all(folder: Path, place: Path) -> Iterator[Path]:
    """An overlay of a folder, in which other permissions leave those on this computer as they are."""
    changes, work, view = (place / name for name in ("changes", "work", "view"))
    for directory in (changes, work, view):
        directory.mkdir(parents=True)
    run(
        "mount",
        "-t",
        "overlay",
        "-o",
        f"lowerdir={folder},upperdir={changes},workdir={work}",
        "overlay",
        view,
    )
    try:
        is_closed = "! -type l ( ! -perm -o=r -o -perm -u=x ! -perm -o=x )"
        run("find", view, *is_closed.split(), "-exec", "chmod", "o+rX", "{}", "+", timeout_s=600)
        yield view
    finally:
        run("umount", "--lazy", view)
