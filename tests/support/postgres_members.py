"""Members of a replicated PostgreSQL in real containers, around a stand-in for their nodes and the servers."""

import contextlib
import itertools
import socketserver
import threading
import time
import uuid
from pathlib import Path

import msgspec
import psycopg
from msgspec.structs import replace

from daemon.model.base import decode, encode
from daemon.model.storage import database
from daemon.model.storage.database import LEASE_S, Activity, Ask, Briefing, Reply, Store
from daemon.postgres.runtime import LAUNCHER, MOUNT
from tests.support.harness import wait_for

PASSWORD = "encamps-own-password"
USERS_PASSWORD = "the-users-password"
LIMIT_S = 120


class Servers:
    """The record with its real rules, and leases."""

    def __init__(self, primary: str) -> None:
        self.store = Store(primary=primary)
        self.index = 1
        self._positions: dict[str, int] = {}
        self._seen: dict[str, float] = {}
        self._renewed = 0.0
        self._changed = threading.Condition()

    def answer(self, member: str, ask: Ask) -> Reply:
        with self._changed:
            self._expire()
            self._seen[member] = time.monotonic()
            if ask.position:
                self._positions[member] = ask.position
            is_refused = ask.change is not None and not self._apply(member, ask.change)
            if isinstance(ask.change, database.Acquire | database.Renew) and not is_refused:
                self._renewed = time.monotonic()
            deadline = time.monotonic() + ask.wait_s
            while self.index <= ask.after_index and time.monotonic() < deadline:
                self._changed.wait(0.1)
                self._expire()
            positions = dict(self._positions)
            return Reply(
                is_refused=is_refused, member=member, store=self.store, index=self.index, positions=positions
            )

    def hand_over(self, leader: str, candidate: str) -> None:
        with self._changed:
            handover = database.Handover(leader=leader, candidate=candidate, index=self.index + 1)
            self._set(replace(self.store, handover=handover))

    def _expire(self) -> None:
        if self.store.leader and time.monotonic() > self._renewed + LEASE_S:
            self._apply(self.store.leader, database.Release())
        for member in self.store.members:
            if time.monotonic() > self._seen[member] + LEASE_S:
                self._apply(member, database.Leave())

    def _apply(self, member: str, change: database.Change) -> bool:
        store = database.changed(self.store, member, change, self.index + 1)
        if store is not None and store != self.store:
            self._set(store)
        return store is not None

    def _set(self, store: Store) -> None:
        self.store = store
        self.index += 1
        self._changed.notify_all()


class Node(socketserver.ThreadingUnixStreamServer):
    """One member's socket. While `thawed` is not set, requests hang and are lost."""

    daemon_threads = True

    def __init__(self, folder: Path, servers: Servers, member: str) -> None:
        super().__init__(str(folder / database.SOCKET), socketserver.BaseRequestHandler)
        (folder / database.SOCKET).chmod(0o666)
        self.thawed = threading.Event()
        self.thawed.set()
        self._servers = servers
        self._member = member
        threading.Thread(target=self.serve_forever, args=[0.05], daemon=True).start()

    def finish_request(self, request, client_address) -> None:
        with contextlib.suppress(OSError), request.makefile("rb") as stream:
            ask = decode(stream.read(), Ask)
            if self.thawed.is_set():
                request.sendall(encode(self._servers.answer(self._member, ask)))
            else:
                self.thawed.wait(LEASE_S)

    def close(self) -> None:
        self.thawed.set()
        self.shutdown()
        self.server_close()


class Instance:
    """One volume, and the containers that run on it one after the other."""

    def __init__(self, group: Group, name: str, address: str) -> None:
        self.name = name
        self.address = address
        self.volume = group.folder / name / "volume"
        self.secrets = group.folder / name / "secrets"
        self.volume.mkdir(parents=True)
        self.secrets.mkdir()
        self.node = Node(self.secrets, group.servers, name)
        self.container = ""
        self._group = group
        self._docker = group.docker

    def start(self, *arguments: str, is_plain: bool = False, user: str = "", **variables: str) -> Instance:
        """`is_plain`: the image alone, as without the feature."""
        self.remove()
        group = self._group
        briefing = Briefing(
            member=self.name,
            address=self.address,
            password=PASSWORD,
            standby=1,
            strict=group.strict,
            volume_path=group.volume_path,
        )
        (self.secrets / "postgres.json").write_bytes(msgspec.json.encode(briefing))
        binds = [
            f"{self.volume}:{group.volume_path}",
            f"{self.secrets}:/secrets",
            f"{group.runtime}:{MOUNT}:ro",
            f"{group.scripts}:/docker-entrypoint-initdb.d:ro",
        ]
        endpoint = self._docker.create_endpoint_config(ipv4_address=self.address)
        self.container = self._docker.create_container(
            group.image,
            entrypoint=[*(() if is_plain else LAUNCHER), "docker-entrypoint.sh"],
            command=["postgres", *arguments],
            user=user,
            environment={"POSTGRES_PASSWORD": USERS_PASSWORD, "PGPASSWORD": USERS_PASSWORD} | variables,
            host_config=self._docker.create_host_config(binds=binds, network_mode=group.network),
            networking_config=self._docker.create_networking_config({group.network: endpoint}),
        )["Id"]
        self._docker.start(self.container)
        return self

    def remove(self) -> None:
        if self.container:
            self._group.old_logs.append(f"--- {self.name}, earlier\n{self.log()}")
            self._docker.remove_container(self.container, force=True, v=True)
            self.container = ""

    def log(self) -> str:
        return self._docker.logs(self.container).decode() if self.container else ""

    def signal(self, name: str) -> None:
        self._docker.kill(self.container, name)

    def stop(self) -> None:
        """Send the image's stop signal."""
        self.signal(self._docker.inspect_container(self.container)["Config"]["StopSignal"])

    def exit_code(self) -> int:
        def state():
            return self._docker.inspect_container(self.container)["State"]

        self._group.wait(f"the end of {self.name}", lambda: not state()["Running"])
        return state()["ExitCode"]

    def run(self, *command: str) -> str:
        """The output of `docker exec`."""
        return self._docker.exec_start(self._docker.exec_create(self.container, command)).decode().strip()

    def connect(self, user: str = "postgres", password: str = USERS_PASSWORD) -> psycopg.Connection:
        return psycopg.connect(
            host=self.address,
            user=user,
            password=password,
            dbname="postgres",
            autocommit=True,
            connect_timeout=2,
            tcp_user_timeout=2000,
            client_encoding="UTF8",
        )

    def sql(self, statement: str) -> list:
        """The first column."""
        with self.connect() as connection:
            cursor = connection.execute(statement)
            return [row[0] for row in cursor] if cursor.description else []

    def is_writable(self) -> bool:
        with contextlib.suppress(psycopg.OperationalError):
            return self.sql("SELECT pg_is_in_recovery()") == [False]
        return False

    def reaches(self, activity: Activity) -> None:
        def is_reached():
            member = self._group.servers.store.members.get(self.name)
            return member and member.activity is activity

        self._group.wait(f"{self.name} to be {activity}", is_reached)

    def becomes_primary(self) -> None:
        self._group.wait(f"{self.name} to be writable", self.is_writable)

    def becomes_safe(self) -> None:
        """Wait until it streams, and the primary has recorded it."""
        self.reaches(Activity.STREAMING)
        servers = self._group.servers
        self._group.wait(f"the record of {self.name}", lambda: self.name in servers.store.sync.standbys)
        self._group.wait("the failsafe list", lambda: self.address in servers.store.notes.get("failsafe", ""))


class Group(contextlib.AbstractContextManager):
    """A database in a network of its own. The member `a` has the original volume."""

    def __init__(self, docker, folder: Path, runtime: Path, image: str) -> None:
        self.docker = docker
        self.folder = folder
        self.runtime = runtime
        self.image = image
        self.strict = False
        [self.volume_path] = docker.inspect_image(image)["Config"]["Volumes"]
        self.servers = Servers(primary="a")
        self.scripts = folder / "scripts"
        self.scripts.mkdir()
        self.old_logs: list[str] = []
        self.network = f"encamp-test-postgres-{uuid.uuid4().hex[:8]}"
        self._prefix = self._create_network()
        self._instances: list[Instance] = []

    def _create_network(self) -> str:
        """Only in a subnet of the caller's choice may a container's address be chosen."""
        from docker import errors, types

        for number in range(200):
            pools = [types.IPAMPool(subnet=f"10.213.{number}.0/24")]
            with contextlib.suppress(errors.APIError):
                self.docker.create_network(self.network, ipam=types.IPAMConfig(pool_configs=pools))
                return f"10.213.{number}"
        raise AssertionError("the engine creates no network in 10.213.0.0/16")

    def add(self, name: str) -> Instance:
        self._instances.append(Instance(self, name, f"{self._prefix}.{10 + len(self._instances)}"))
        return self._instances[-1]

    def wait(self, what: str, condition):
        return wait_for(what, condition, LIMIT_S, lambda: f"{self.servers.store}\n{self.logs()}")

    def logs(self) -> str:
        return "\n".join([*self.old_logs, *(f"--- {each.name}\n{each.log()}" for each in self._instances)])

    def __exit__(self, *_) -> None:
        for each in self._instances:
            each.remove()
            each.node.close()
        self.docker.remove_network(self.network)
        (self.folder / "containers.log").write_text(self.logs())


class Ledger(contextlib.AbstractContextManager):
    """A client that writes to whichever instance lets it, and remembers what was acknowledged."""

    def __init__(self, *instances: Instance) -> None:
        #: row -> who has acknowledged it, and when.
        self.rows: dict[int, tuple[str, float]] = {}
        self._numbers = itertools.count(1)
        self._is_over = threading.Event()
        self._threads = [threading.Thread(target=self._write, args=[each], daemon=True) for each in instances]
        for thread in self._threads:
            thread.start()

    def _write(self, instance: Instance) -> None:
        while not self._is_over.wait(0.1):
            with contextlib.suppress(psycopg.Error), instance.connect() as connection:
                is_standby = connection.info.parameter_status("in_hot_standby") == "on"
                while not is_standby and not self._is_over.wait(0.01):
                    number = next(self._numbers)
                    connection.execute("INSERT INTO ledger VALUES (%s)", [number])
                    self.rows[number] = (instance.name, time.monotonic())

    def times(self, instance: Instance) -> list[float]:
        return [at for name, at in list(self.rows.values()) if name == instance.name]

    def __exit__(self, *_) -> None:
        self._is_over.set()
        for thread in self._threads:
            thread.join(10)
