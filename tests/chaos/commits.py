"""A ledger outside the cluster, of the commits that the database of stack/orders acknowledges."""

import re
import select
import time
from contextlib import ExitStack, suppress
from itertools import count
from pathlib import Path
from typing import NamedTuple

import dns.exception
import dns.resolver
import psycopg

from tests.chaos import probes
from tests.chaos.machine import Machine
from tests.chaos.programs import Failure
from tests.support.meanwhile import Meanwhile

CLERK, SERVER = "sleep 1003d", "-D /var/lib/postgresql/data"
_TIMELINE = "substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)"


class Commit(NamedTuple):
    name: str
    sent_s: float
    acknowledged_s: float
    timeline: int
    #: its client has found the database by its name.
    is_by_name: bool


def connect(pid: int, *, by_name: bool) -> psycopg.Connection:
    """From the network of a process. Raises: Failure."""

    def open_connection() -> psycopg.Connection:
        host = "127.0.0.1"
        if by_name:
            servers = re.findall(r"nameserver (\S+)", Path(f"/proc/{pid}/root/etc/resolv.conf").read_text())
            host = dns.resolver.resolve_at(servers[0], "db.", lifetime=2)[0].to_text()
        return psycopg.connect(
            host=host, user="postgres", password="secret", connect_timeout=2, autocommit=True
        )

    try:
        return probes.in_network_of(pid, open_connection)
    except (OSError, psycopg.Error, dns.exception.DNSException) as error:
        raise Failure(f"no connection to the database: {error}") from None


class Writer(Meanwhile):
    """Keeps its connection, and waits for each response without a limit, as most applications do.

    It is a clerk, or else sits beside an instance, and so is on that one's side of any partition.
    """

    pause_s = 0.1

    def __init__(self, machine: Machine, commits: list[Commit], *, by_name: bool) -> None:
        super().__init__()
        self._machine = machine
        self._commits = commits
        self._by_name = by_name
        self._numbers = count()
        self._pid = 0

    def _is_present(self) -> bool:
        return Path(f"/proc/{self._pid}").exists() and not self._is_over.is_set()

    def step(self) -> None:
        if not self._is_present():
            self._is_over.wait(1)
            processes = self._machine.processes(CLERK if self._by_name else SERVER)
            self._pid = processes[-1].pid if processes else 0
        with suppress(Failure, psycopg.Error), connect(self._pid, by_name=self._by_name) as connection:
            while self._is_present():
                self._write(connection.pgconn)
                self._is_over.wait(self.pause_s)
        self._is_over.wait(0.1 if self._by_name else 1)

    def _write(self, connection: psycopg.pq.abc.PGconn) -> None:
        """Raises: Failure, psycopg.Error."""
        name = f"{self._machine.name} {self._by_name} {next(self._numbers)}"
        sent_s = time.monotonic()
        connection.send_query(f"insert into ledger values ('{name}') returning {_TIMELINE}".encode())
        while connection.is_busy():
            if not self._is_present():
                connection.finish()
                raise Failure("the client has gone with its machine")
            select.select([connection.socket], [], [], 0.5)
            connection.consume_input()
        result, *_ = iter(connection.get_result, None)
        if result.status != psycopg.pq.ExecStatus.TUPLES_OK:
            raise Failure("the commit was not acknowledged")
        timeline = int(result.get_value(0, 0), 16)
        self._commits.append(Commit(name, sent_s, time.monotonic(), timeline, self._by_name))


class Ledger(ExitStack):
    """Writes in its block."""

    def __init__(self, machines: list[Machine]) -> None:
        super().__init__()
        self._machines = machines
        self.commits: list[Commit] = []

    def __enter__(self) -> Ledger:
        for machine in self._machines:
            for by_name in (True, False):
                self.enter_context(Writer(machine, self.commits, by_name=by_name))
        return self

    def create_table(self) -> None:
        self.query("create table ledger (name text primary key)")

    def query(self, sql: str) -> list[tuple]:
        """Raises: Failure."""
        clerks = [process for machine in self._machines for process in machine.processes(CLERK)]
        if not clerks:
            raise Failure("no clerk runs")
        try:
            with connect(clerks[-1].pid, by_name=True) as connection:
                cursor = connection.execute(sql)
                return cursor.fetchall() if cursor.description else []
        except psycopg.Error as error:
            raise Failure(f"{sql}: {error}") from None

    def writing(self, since_s: float) -> set[str]:
        """The machines whose clerks have got a commit that they have sent since then."""
        return {
            each.name.split()[0] for each in self.commits[-500:] if each.is_by_name and each.sent_s > since_s
        }

    def longest_gap_s(self, since_s: float) -> float:
        """In which no clerk has got a commit."""
        times = sorted(
            each.acknowledged_s for each in self.commits if each.is_by_name and each.acknowledged_s > since_s
        )
        return max(later - earlier for earlier, later in zip([since_s, *times], times, strict=False))

    def judge(self) -> None:
        """Raises: Failure."""
        commits = list(self.commits)
        stored = {name for (name,) in self.query("select name from ledger")}
        if problem := violation(commits, stored):
            raise Failure(problem)


def violation(commits: list[Commit], stored: set[str]) -> str:
    """What the database has done wrong, or ""."""
    if missing := [commit for commit in commits if commit.name not in stored]:
        return f"{len(missing)} acknowledged commits are missing, such as {missing[0]}"
    first_s: dict[int, float] = {}
    for commit in sorted(commits, key=lambda each: each.acknowledged_s):
        first_s.setdefault(commit.timeline, commit.acknowledged_s)
        if any(timeline > commit.timeline and at_s < commit.sent_s for timeline, at_s in first_s.items()):
            return f"a former primary has acknowledged {commit}"
    return ""
