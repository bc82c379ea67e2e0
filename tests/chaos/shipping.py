"""The rounds that follow docs/manual/deploy.md: a user without root ships a Django project from the laptop."""

import re
import shlex
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import cycle

from tests.chaos import alerts, django_images
from tests.chaos.cluster import Cluster
from tests.chaos.laptop import URL, USER, Laptop, invite
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure, Refusal, expect, retry
from tests.chaos.reader import Command, Reader, blocks_in, read_page, section
from tests.chaos.registry import REGISTRY, registry_for
from tests.chaos.timeline import JOBS
from tests.support import images

JOB = "guestbook"
SITE = f"https://{JOB}.example.com/"
_POSTGRES = f"{REGISTRY}/postgres:17"
_PYTHON = f"{REGISTRY}/python:3.15-slim"
_CHANGES = 10
#: where `make chaos` leaves the self-contained file for the rounds `ship` and `upgrade`.
INSTALLER_FOLDER = "chaos/dist"


class Alice:
    """The user of the page."""

    def __init__(self, cluster: Cluster, laptop: Laptop) -> None:
        self.cluster = cluster
        self.laptop = laptop
        self._reader = Reader(cluster, laptop)
        self._differences = {f"invite {USER} -policy deployer": f"invite {USER} -policy deployer -url {URL}"}
        self._edits = 0

    def install(self, *, for_real: bool) -> None:
        """The laptop has this checkout's command already, and CI has no time to build the file."""
        if for_real:
            (installer,) = (self.cluster.engine.cache / INSTALLER_FOLDER).glob("encamp-*-linux-*")
            self.laptop.write(installer.name, installer.read_bytes())
            self.laptop.shell("rm .local/bin/encamp")
            self._differences["encamp-VERSION-linux-x86_64"] = installer.name
        self._reader.follow(*self._blocks("1. Install the command")[0 if for_real else 1 :])

    def _blocks(self, heading: str) -> list:
        return blocks_in(section(read_page("deploy.md", self._differences), heading))

    def follow(self, heading: str) -> None:
        self._reader.follow(*self._blocks(heading))

    def shell(self, line: str) -> str:
        self.cluster.timeline.remark(f"laptop: {line}")
        return self.laptop.shell(f"cd {JOB} && {line}")

    def deploy_first(self) -> None:
        self.follow("2. Describe the project")
        self.shell(f"sed -i s,postgres:17,{_POSTGRES}, compose.yaml")
        self.shell(f"sed -i s,python:3.15-slim,{_PYTHON}, Dockerfile")
        self.follow("3. Deploy")
        retry(lambda: self.require_greeting("Hello"), 60)

    def edit(self) -> str:
        self._edits += 1
        greeting = f"Change {self._edits}"
        self.shell(f"""sed -i 's/^GREETING = .*/GREETING = "{greeting}"/' {JOB}/urls.py""")
        return greeting

    def require_greeting(self, greeting: str, *machines: Machine) -> None:
        for machine in machines or self.cluster.machines:
            page = self.cluster.clients.fetch(SITE, machine)
            if not page.startswith(f"{greeting},"):
                raise Failure(f"{machine.name} serves {page!r}, and not {greeting!r}")

    def live_a_week(self) -> None:
        """In place of the terminal on which the page answers questions, the commands get options."""
        self._differences |= {
            "manage.py createsuperuser": "manage.py createsuperuser --noinput --username alice --email a@example.com",
            "-purge -volumes guestbook": "-purge -volumes -yes guestbook",
            "-policy ci\n": f"-policy ci -url {URL}\n",
            "-namespace previews\n": f"-namespace previews -url {URL}\n",
        }
        for heading in ("7. Run a command, and read the logs", "8. Reach the database", "9. Change a secret"):
            self.follow(heading)
        self.shell("grep -q guestbook_visit ../dump.sql")
        nightly = "10. Run a command every night"
        service = re.search(r"(?s)```yaml\n(.*?)```", section(read_page("deploy.md", {}), nightly))[1]
        file = self.shell("cat compose.yaml")
        self.laptop.write(f"{JOB}/compose.yaml", file.replace("services:\n", f"services:\n{service}"))
        self.follow(nightly)

    def run_pipelines(self) -> None:
        page = read_page("pipelines.md", self._differences)
        introduction = section(page, "CI, staging and previews")
        environments = re.search(r"(?s)```yaml\n(.*?)```", introduction)[1]
        plain = self.shell("cat compose.yaml")
        [staging] = blocks_in(introduction)
        staging[0].files = {"compose.yaml": f"{plain}\n{environments}"}
        invitation, pipeline = blocks_in(section(page, "Deploy from CI"))
        lines = [command.line.replace("$ENCAMP_INVITATION", "encamp-invite-...") for command in pipeline]
        in_ci = [Command("laptop", line) for line in ("mv .env ..", *lines, "mv ../.env .")]
        self._reader.follow(staging, invitation, in_ci, [Command("laptop", "encamp context use encamp")])
        self.require_greeting("Hello")
        namespaces = read_page("namespaces.md", self._differences)
        self._reader.follow(*blocks_in(section(namespaces, "A namespace for previews")))
        self._reader.follow(*blocks_in(section(page, "Preview a branch")))
        self.shell(f"encamp context use encamp && encamp job stop -purge -volumes -yes {JOB}-staging")
        self.laptop.write(f"{JOB}/compose.yaml", plain)

    def add_replica(self) -> None:
        self.shell("sed -i 's/^    x-encamp:/    deploy: {replicas: 2}\\n&/' compose.yaml && encamp deploy")
        self._differences["web      1 of 1"] = "web      2 of 2"

    def ship_changes(self) -> None:
        """Ten changes, a release that crashes, its repair, and a rollback."""
        greetings = []
        for _ in range(_CHANGES):
            greetings.append(self.edit())
            self.follow("4. Ship a change")
            self.require_greeting(greetings[-1])
        self.shell(f"echo 'import missing_module' >>{JOB}/wsgi.py")
        with suppress(Refusal):
            self.shell("encamp deploy")
            raise Failure("`encamp deploy` of a release that crashes exited with 0")
        self.shell(f"sed -i /missing_module/d {JOB}/wsgi.py")
        self.require_greeting(greetings[-1])
        greetings.append(self.edit())
        self.follow("4. Ship a change")
        self.follow("5. When a release is bad")
        self.require_greeting(greetings[-2])


@contextmanager
def with_alice(cluster: Cluster, *, installs: bool) -> Iterator[Alice]:
    with Laptop.of(cluster) as laptop, registry_for(*cluster.machines, laptop):
        import_image(
            laptop,
            _PYTHON,
            django_images.python_tar(cluster.engine.cache),
            django_images.PYTHON_CHANGES,
        )
        import_image(laptop, _POSTGRES, *images.postgres_image())
        try:
            invite(cluster, "-management")
            alice = Alice(cluster, laptop)
            alice.install(for_real=installs or cluster.is_upgraded)
            yield alice
        finally:
            clean_up(cluster, JOB)


def import_image(laptop: Laptop, name: str, archive: bytes, changes: list[str]) -> None:
    laptop.write("image.tar", archive)
    options = [word for change in changes for word in ("--change", change)]
    laptop.shell(shlex.join(["docker", "import", *options, "image.tar", name]))
    laptop.shell(f"docker push {name}")


def clean_up(cluster: Cluster, name: str, purge: str = "-purge") -> None:
    for job in cluster.read("job status"):
        if job["ID"] in (name, f"{name}-staging"):
            cluster.insist(f"job stop -yes {purge} {job['ID']}")
    for volume in cluster.read("volume list"):
        if volume["Name"].startswith(name):
            cluster.insist(f"volume delete -yes {volume['ID']}")
    for token in cluster.read("acl token list"):
        if token["Name"] in (USER, "ci", "reviewer"):
            cluster.encamp(f"acl token delete {token['AccessorID']}")
    cluster.encamp("ingress ui -disable")


@contextmanager
def _no_failed_request(cluster: Cluster) -> Iterator[None]:
    """Five requests a second, at each ingress node in turn."""
    is_over = threading.Event()
    served = 0

    def visit() -> None:
        nonlocal served
        for machine in cycle(cluster.machines):
            if is_over.wait(0.2):
                return
            try:
                cluster.clients.fetch(SITE, machine)
                served += 1
            except Failure as failure:
                cluster.timeline.remark(f"{JOB}: {failure}")
                cluster.timeline.report(1, "planned-outage", JOB, str(failure))

    visitor = threading.Thread(target=visit)
    visitor.start()
    try:
        yield
    finally:
        is_over.set()
        visitor.join()
        print(f"  {JOB} has served {served} requests")


def first_deploy(cluster: Cluster) -> None:
    """The beginning of the page, which is short enough for CI."""
    with cluster.operation("first-deploy"), with_alice(cluster, installs=False) as alice:
        alice.deploy_first()


def ship(cluster: Cluster) -> None:
    with (
        cluster.operation("ship", explains=alerts.of_failed_work(JOB)),
        with_alice(cluster, installs=True) as alice,
    ):
        alice.deploy_first()
        with _no_failed_request(cluster):
            alice.ship_changes()
            alice.add_replica()
            alice.ship_changes()
            alice.follow("6. Update the database's image")


def week(cluster: Cluster) -> None:
    explains = (*alerts.of_failed_work(JOB), alerts.Explained("*", alerts.JOB_LAG_S, f"{JOB}*"))
    with cluster.operation("week", explains=explains), with_alice(cluster, installs=False) as alice:
        alice.deploy_first()
        alice.live_a_week()
        alice.run_pipelines()
        _forward_through_changes(cluster, alice)
        alice.follow("11. Delete everything")
        if left := [volume["Name"] for volume in cluster.read("volume list") if JOB in volume["Name"]]:
            raise Failure(f"these volumes are left: {left}")


def _forward_through_changes(cluster: Cluster, alice: Alice) -> None:
    def query() -> None:
        if (
            alice.shell(
                "psql -h 127.0.0.1 -p 15432 -U postgres -Atc 'select username from auth_user'"
            ).strip()
            != USER
        ):
            raise Failure("psql has got another result")

    alice.shell(f"setsid -f encamp forward {JOB}/db 15432:5432 >../forward.log 2>&1 </dev/null")
    retry(query, 30)
    for number in range(_CHANGES):
        alice.shell(f"encamp env set {JOB}/db ROUND={number}")
        query()
    for machine in cluster.machines:
        if machine.processes("guestbook.wsgi"):
            continue
        explains = cluster.alerts_of_losing(machine)
        with (
            cluster.out_of_dns(machine),
            cluster.fault("power-loss", machine, interrupts=JOBS, explains=explains),
        ):
            machine.lose_power()
            try:
                retry(query, 60)
            finally:
                machine.boot()
        expect("all jobs to serve", cluster.is_whole)


def ship_and_lose(cluster: Cluster) -> None:
    """An uploaded image starts on a node that never had it, without the laptop and a server; and from the backups."""
    with cluster.operation("ship-and-lose"), with_alice(cluster, installs=False) as alice:
        alice.laptop.write(
            f"{JOB}/Dockerfile", f'FROM {_PYTHON}\nCMD ["python", "-m", "http.server", "4321"]\n'
        )
        alice.laptop.write(f"{JOB}/compose.yaml", "services: {web: {build: ., init: true}}\n")
        alice.shell("encamp deploy")
        alice.laptop.lose_power()

        def hosts(*machines: Machine) -> list[Machine]:
            return [machine for machine in machines if machine.processes("http.server 4321")]

        (first,) = hosts(*cluster.machines)
        explains = cluster.alerts_of_losing(first) + alerts.of_jobs(JOB)
        with (
            cluster.out_of_dns(first),
            cluster.fault("power-loss", first, interrupts=JOBS, explains=explains),
        ):
            first.lose_power()
            try:
                expect("the image to run on another machine", lambda: hosts(*cluster.machines))
            finally:
                first.boot()
        expect("all jobs to serve", cluster.is_whole)
        _recover_elsewhere(cluster, hosts)


def _back_up_state(cluster: Cluster) -> None:
    """A change of the target starts a backup, which would else take up to an hour."""
    snapshots = cluster.share / "backups/servers.global/snapshots"
    target = cluster.share / "offsite.backup-target.hcl"
    original = target.read_text()
    for text in (original.replace('"1h"', '"59m"'), original):
        before = set(snapshots.iterdir())
        target.write_text(text)
        cluster.insist(f"backup-target apply {target.name}")
        expect("a backup of the state", lambda before=before: set(snapshots.iterdir()) - before)


def _recover_elsewhere(cluster: Cluster, hosts) -> None:
    _back_up_state(cluster)
    cluster.machines[0].run("cp", "/etc/encamp/cluster.key", ".")
    recipe = section(
        read_page("operations.md", {"/mnt/backups/encamp": "/mnt/share/backups"}), "Rehearse a recovery"
    )
    restore_state = blocks_in(recipe.replace("-job db state.snap", f"-job {JOB} state.snap"))[0]
    with cluster.spare_machine() as spare:
        Reader(cluster, spare).follow(restore_state)
        expect("the image to run in the recovered cluster", lambda: hosts(spare))
