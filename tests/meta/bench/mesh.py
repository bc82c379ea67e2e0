"""mesh: the processor time of two proxies with mutual TLS, beside that of two HAProxy processes, in turn."""

import asyncio
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

import psutil

from contrib.cluster.local import end_relatives, relatives
from daemon.node.connect.mesh import proxy_process
from daemon.proxy.table import Endpoint, Inbound, Member, Outbound, Table
from tests.meta.bench.report import Figure
from tests.support.harness import wait_for
from tests.support.meshkit import certificate, new_root

HOST, WEB, DB = "127.0.0.1", "default/web", "default/db"
ROUNDS, OPEN = 5, 500
#: answers each byte: `m` with a MiB, any other with 200 bytes.
_SERVICE = """
import socket, sys, threading
def serve(sock, large=bytes(1 << 20), small=bytes(200)):
    with sock:
        try:
            while asked := sock.recv(1):
                sock.sendall(large if asked == b"m" else small)
        except OSError:
            pass
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])), backlog=1024)
while True:
    threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()
"""
_HAPROXY = """
global
  nbthread 1
  maxconn 2000
  ssl-default-bind-options ssl-min-ver TLSv1.3 no-tls-tickets
defaults
  mode tcp
  timeout connect 10s
  timeout client 1h
  timeout server 1h
listen one
  bind 127.0.0.1:{port} {bind}
  server one 127.0.0.1:{target} {server}
"""


def run(scale: float) -> list[Figure]:
    """Measure."""
    if shutil.which("haproxy") is None:
        print("mesh is skipped: it needs haproxy (Debian: haproxy)")
        return []
    with tempfile.TemporaryDirectory(prefix="encamp-bench-") as name, ExitStack() as cleaning:
        directory, root = Path(name), new_root()
        service, ours, our_far, theirs, their_far = _free_ports(5)
        cleaning.callback(end_relatives, directory)
        for words in (
            [sys.executable, "-c", _SERVICE, str(service)],
            _haproxy(directory / "haproxy-near", root, WEB, theirs, their_far),
            _haproxy(directory / "haproxy-far", root, DB, their_far, service),
        ):
            cleaning.callback(cleaning.enter_context(subprocess.Popen(words, cwd=directory)).kill)
        asyncio.run(_start_ours(directory, root, ours, our_far, service))
        for port in (ours, theirs):
            wait_for("the proxies", lambda port=port: _answers(port))
        pairs = {ours: relatives(directory / "encamp-"), theirs: relatives(directory / "haproxy-")}
        figures = [
            _compared(name, unit, aim, work, max(1, round(count * scale)), pairs)
            for name, unit, aim, work, count in (
                ("mesh", "MB", " (aim: at most 1.3)", lambda port, count: _ask(port, count, b"m"), 500),
                ("mesh.request", "request", " (aim: at most 2)", _ask, 10_000),
                (
                    "mesh.connection",
                    "connection",
                    "",
                    lambda port, count: [_ask(port, 1) for _ in range(count)],
                    300,
                ),
            )
        ]
        for port in pairs:
            for _ in range(OPEN):
                _exchange(cleaning.enter_context(socket.create_connection((HOST, port))), b"r")
        ours_mb, theirs_mb = (max(each.memory_info().rss for each in pair) / 2**20 for pair in pairs.values())
    includes = (
        f"resident memory of the larger of the two proxies, with {OPEN} open connections (aim: under 50 MB)"
    )
    return [
        *figures,
        Figure("mesh.memory", ours_mb, "MB", "lower", includes, phases={"HAProxy (MB)": theirs_mb}),
    ]


def _compared(name: str, unit: str, aim: str, work: Callable, count: int, pairs: dict) -> Figure:
    rounds = []
    for _ in range(ROUNDS):
        used = []
        for port, processes in pairs.items():
            before_ns = _cpu_ns(processes)
            work(port, count)
            used.append((_cpu_ns(processes) - before_ns) / count / 1000)
        rounds.append(used)
    ours, theirs = map(statistics.median, zip(*rounds, strict=True))
    ratios = [one / other for one, other in rounds]
    return Figure(
        name=name,
        value=statistics.median(ratios),
        unit="times HAProxy's",
        better="lower",
        includes=f"processor time of both proxies for each {unit}, the median of {ROUNDS} rounds in turn{aim}",
        leaves_out="the client, the service, and bridge networks: all is on the loopback interface",
        phases={"encamp (µs)": ours, "HAProxy (µs)": theirs},
        repeats=ratios,
    )


def _cpu_ns(processes: list[psutil.Process]) -> int:
    return sum(int(Path(f"/proc/{each.pid}/schedstat").read_text().split()[0]) for each in processes)


def _free_ports(count: int) -> list[int]:
    with ExitStack() as held:
        return [held.enter_context(socket.create_server((HOST, 0))).getsockname()[1] for _ in range(count)]


def _haproxy(directory: Path, root, identity: str, port: int, target: int) -> list[str]:
    directory.mkdir()
    own = certificate(root, identity)
    (directory / "own.pem").write_text(own.chain + own.key)
    (directory / "root.pem").write_text(root.certificate)
    tls = f"ssl crt {directory}/own.pem ca-file {directory}/root.pem verify required"
    sides = {"bind": tls, "server": ""} if identity == DB else {"bind": "", "server": f"{tls} no-ssl-reuse"}
    (directory / "haproxy.cfg").write_text(_HAPROXY.format(port=port, target=target, **sides))
    return ["haproxy", "-q", "-f", str(directory / "haproxy.cfg")]


async def _start_ours(directory: Path, root, near: int, far: int, service: int) -> None:
    for identity, listener in (
        (WEB, Outbound(host=HOST, port=near, source=WEB, destination=DB, proxies=DB)),
        (DB, Inbound(host=HOST, port=far, services=(DB,), local=Endpoint(host=HOST, port=service))),
    ):
        table = Table(
            members={"a": Member(listeners=(listener,))},
            instances={DB: (Endpoint(host=HOST, port=far),)},
            certificates={identity: certificate(root, identity)},
            roots=root.certificate,
            intentions={"default": ()},
        )
        process = proxy_process(directory / f"encamp-{listener.port}")
        await process.load(table)
        process.close()


def _answers(port: int) -> bool:
    try:
        _ask(port, 1)
    except OSError:
        return False
    return True


def _ask(port: int, count: int, word: bytes = b"r") -> None:
    with socket.create_connection((HOST, port)) as sock:
        for _ in range(count):
            _exchange(sock, word)


def _exchange(sock: socket.socket, word: bytes) -> None:
    sock.sendall(word)
    size = 1 << 20 if word == b"m" else 200
    if len(sock.recv(size, socket.MSG_WAITALL)) != size:
        raise ConnectionError("the answer was cut off")
