"""`job logs -f` with more logs than streams, and with a node that cannot be reached."""

import asyncio
import threading
from collections import Counter
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.alloc_files import FileFrame
from daemon.cli.commands.job import logs as job_logs
from daemon.model.base import decode, encode
from daemon.model.enums import ClientStatus, JobStatus
from daemon.model.errors import Unavailable
from daemon.node.serve.logs import LogReader, stream_logs
from daemon.rpc.sync_client import Connection
from tests.support.cli.records import ALLOC, ALLOC_3, NOW_NS, make_alloc, make_job, running
from tests.unit.cli.test_true_answers import serve_job

LOG = b"one\ntwo\nthree\n"


@pytest.fixture(autouse=True)
def quick_turns(monkeypatch):
    monkeypatch.setattr(job_logs, "LOOK_AGAIN_S", 0.02)


def serve(agent, interrupt, allocs=(ALLOC, ALLOC_3)):
    """Each stream sends the rest of the log, as far as it is written; all but the third end in `interrupt`."""
    opened = Counter()

    async def logs(request, stream):
        opened[request.id] += 1
        data = LOG[: (6, 9, None)[min(opened[request.id], 3) - 1]]
        await stream.send(b"")
        rest = data[request.offset if request.file == "t.stdout.0" else 0 :]
        await stream.send(
            encode(FileFrame(data=rest, file="t.stdout.0", offset=len(data), times=((0, NOW_NS),)))
        )
        if data != LOG:
            await interrupt()

    serve_job(agent, replace(make_job(), status=JobStatus.DEAD), tuple(running(id=each) for each in allocs))
    agent.on_stream(api.FS_LOGS, logs)


async def unreachable():
    raise Unavailable("the node is not connected", retry_after_s=3)


def test_a_log_continues_where_it_was_interrupted(agent, encamp):
    serve(agent, unreachable, (ALLOC,))
    result = encamp("job", "logs", "-f", "-stdout", "web")
    assert (result.code, result.out.split()[1::2]) == (0, ["one", "two", "three"])
    assert result.err.count("its logs will resume") == 1


@pytest.mark.parametrize(
    ("streams", "gaps"),
    [([[0, 1]], 0), ([[0, 2]], 1), ([[0], [0, 1]], 0), ([[0], [1]], 1), ([[0], [2]], 1), ([[3, 4]], 0)],
)
def test_files_that_were_rotated_out_unread_are_a_gap(agent, encamp, streams, gaps):
    """`streams`: the numbers of the files that each finds. All but the last one break."""
    left = list(streams)

    async def logs(request, stream):
        files = [f"t.stdout.{number}" for number in left.pop(0)]
        await stream.send(b"")
        if request.file not in ("", *files):
            await stream.send(encode(FileFrame(file=request.file, file_event="file deleted")))
        for file in files:
            await stream.send(encode(FileFrame(data=b"line\n", file=file, offset=5, times=((0, NOW_NS),))))
        if left:
            await unreachable()

    serve_job(agent, replace(make_job(), status=JobStatus.DEAD), (running(id=ALLOC),))
    agent.on_stream(api.FS_LOGS, logs)
    assert encamp("job", "logs", "-f", "-stdout", "web").err.count("gap: ") == gaps


@pytest.mark.parametrize("exists", [True, False])
def test_a_followed_tail_resumes_with_the_files_of_a_node(agent, encamp, tmp_path, exists):
    """The connection breaks within a line, or before the log has a file. The task writes and rotates meanwhile."""
    folder = tmp_path / "alloc/logs"
    folder.mkdir(parents=True)
    if exists:
        (folder / "server.stdout.0").write_bytes(b"old\none\ntw")
    requests = []

    async def logs(request, stream):
        requests.append(request)
        reader = LogReader(tmp_path, "server", "stdout")
        if len(requests) > 1:
            await stream_logs(reader, stream, request, ended=lambda: True)
            return

        async def send_until_idle(data):
            await stream.send(data)
            if data and not decode(data, FileFrame).data:
                (folder / "server.stdout.0").write_bytes(b"old\n" * exists + b"one\ntwo\n")
                (folder / "server.stdout.1").write_bytes(b"three\n")
                await unreachable()

        await stream_logs(reader, SimpleNamespace(send=send_until_idle), request, ended=lambda: False)

    serve_job(agent, replace(make_job(), status=JobStatus.DEAD), (running(id=ALLOC),))
    agent.on_stream(api.FS_LOGS, logs)
    result = encamp("job", "logs", "-f", "-n", "2", "-stdout", "web")
    assert (result.code, result.out.split()[1::2]) == (0, ["one", "two", "three"])
    assert "gap: " not in result.err


def test_the_log_of_a_lost_allocation_is_given_up(agent, encamp):
    serve_job(agent, replace(make_job(), status=JobStatus.DEAD), (running(client_status=ClientStatus.LOST),))
    agent.on_stream(api.FS_LOGS, lambda request, stream: unreachable())
    result = encamp("job", "logs", "-f", "-stdout", "web")
    assert result.code == 1 and "1 of 1 could not be read" in result.err


def test_the_log_of_a_lost_allocation_goes_on_when_that_returns(agent, encamp):
    streams = []

    async def logs(request, stream):
        streams.append((request.file, request.offset))
        is_first = len(streams) == 1
        data, time_ns = (b"before\n", NOW_NS) if is_first else (b"after\n", NOW_NS + 10**9)
        await stream.send(b"")
        await stream.send(encode(FileFrame(data=data, file="t.stdout.0", offset=7, times=((0, time_ns),))))
        if is_first:
            await unreachable()

    def allocs(request):
        status = ClientStatus.RUNNING if streams else ClientStatus.LOST
        return api.AllocListResponse(allocations=(running(client_status=status),))

    serve_job(agent, replace(make_job(), status=JobStatus.DEAD))
    agent.on(api.ALLOC_LIST, allocs)
    agent.on_stream(api.FS_LOGS, logs)
    result = encamp("job", "logs", "-f", "-stdout", "web")
    assert (result.code, result.out.split()[1::2]) == (0, ["before", "after"])
    assert streams == [("", 0), ("t.stdout.0", 7)]


def test_a_replacement_that_has_not_started_does_not_hide_the_failed_allocation(agent, encamp):
    serve(agent, lambda: asyncio.sleep(0))
    serve_job(agent, make_job(), (running(client_status=ClientStatus.FAILED), make_alloc(id=ALLOC_3)))
    result = encamp("job", "logs", "-stdout", "web")
    assert result.code == 0 and "one" in result.out


def test_more_logs_than_streams_take_turns(agent, encamp, monkeypatch):
    monkeypatch.setattr(job_logs, "STREAMS_MAX", 1)
    serve(agent, lambda: asyncio.Event().wait())
    result = encamp("job", "logs", "-f", "-stdout", "web")
    assert "in batches of 1" in result.err
    for alloc in (ALLOC, ALLOC_3):
        own = [line.split()[1] for line in result.out.splitlines() if line.startswith(alloc[:8])]
        assert own == ["one", "two", "three"]


def test_lines_that_arrive_during_the_search_for_new_allocations_are_kept(agent):
    is_sent = threading.Event()

    async def logs(request, stream):
        await stream.send(LOG)
        is_sent.set()

    serve_job(agent, make_job())
    agent.on_stream(api.FS_LOGS, logs)
    with Connection.open(agent.address) as connection:
        stream = connection.stream(api.FS_LOGS, api.LogsRequest(id=ALLOC, task="server"))
        assert is_sent.wait(10)
        connection.call(api.ALLOC_LIST, api.AllocListRequest())
        assert stream.recv(10) == LOG
