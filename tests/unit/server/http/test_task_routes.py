"""Files, logs and commands of tasks over HTTP."""

import asyncio
import json
import logging
from base64 import b64decode, b64encode
from types import SimpleNamespace as Fake
from urllib.parse import quote

import pytest
from starlette.datastructures import Headers

from daemon.agent.endpoints import NodeMonitor
from daemon.agent.logs import MonitorHandler
from daemon.api import catalog as api
from daemon.api.access import Role
from daemon.api.alloc_files import FileFrame
from daemon.model.base import decode, encode
from daemon.model.errors import Unavailable
from daemon.model.tasks import TaskState
from daemon.node.logs.archive import LogArchive
from daemon.node.logs.endpoints import ArchiveEndpoints
from daemon.node.logs.retention import LogRetention
from daemon.node.serve.endpoints import NodeEndpoints
from daemon.rpc.dispatch import handles
from daemon.rpc.frames import STREAM_CREDIT
from tests.support.aclkit import add_node, new_token
from tests.support.httpkit import HttpKit
from tests.support.serverkit import cancelled, make_job


async def place(kit, endpoints):
    """The id of an allocation on a node with these handlers."""
    node = await add_node(kit)
    await kit.run_and_settle(make_job())
    kit.server.to_node.use_local(node.id, endpoints)
    return kit.allocs("web")[0].id


def scope(kind, target):
    path, _, query = target.partition("?")
    found = {
        "type": kind,
        "path": path,
        "query_string": query.encode(),
        "headers": Headers({"host": "localhost"}).raw,
    }
    return found | {"client": ("127.0.0.1", 1), "server": ("127.0.0.1", 4646)}


@pytest.mark.real_time
async def test_files_and_logs_of_a_real_node(kit, tmp_path, monkeypatch):
    monkeypatch.setattr("daemon.node.serve.files.POLL_S", 0.01)
    runners, http = {}, HttpKit(kit)
    id_ = await place(
        kit,
        NodeEndpoints(
            runners,
            data_dir=tmp_path,
            core_mhz=None,
            devices=None,
            read_disk=None,
            meta=None,
            collect_all=None,
            traffic=None,
            archived=ArchiveEndpoints(LogRetention(LogArchive(tmp_path, 0), {})),
        ),
    )
    tasks = {
        name: Fake(record=Fake(state=TaskState(started_at_ns=at))) for name, at in (("t", 1), ("later", 0))
    }
    runners[id_] = Fake(
        alloc_id=id_, layout=Fake(root=tmp_path), core=Fake(tasks=tasks), done=asyncio.Event()
    )
    logs = tmp_path / "alloc/logs"
    logs.mkdir(parents=True)
    for name, data in (("t.stdout.0", b"one\n"), ("t.stdout.1", b"two\n"), ("core", b"\0")):
        (logs / name).write_bytes(data)
    assert len(await http.get(f"/v1/client/fs/ls/{id_}?path=alloc/logs")) == 3
    for name, kind in (("t.stdout.0", "text/plain; charset=utf-8"), ("core", "application/octet-stream")):
        assert (await http.get(f"/v1/client/fs/stat/{id_}?path=alloc/logs/{name}"))["ContentType"] == kind
    for target, answer in {
        "readat/ID?path=alloc/logs/t.stdout.0&offset=1&limit=2": (200, "ne"),
        "cat/ID?path=t/secrets/key": (200, "Reading secret file prohibited: t/secrets/key"),
        "stream/ID?path=none": (404, "none: no such file or directory"),
        "logs/ID?task=t&type=stdout&plain=true&origin=end&offset=6": (200, "e\ntwo\n"),
        "logs/ID?task=x&type=stdout": (400, 'unknown task name "x"'),
        "logs/ID?task=later&type=stdout": (404, 'task "later" not started yet. No logs available'),
        "cat/none?path=a": (404, 'Unknown allocation "none"'),
    }.items():
        assert await http.refusal("GET", f"/v1/client/fs/{target.replace('ID', id_)}") == answer
    frames = (await http.send("GET", f"/v1/client/fs/logs/{id_}?task=t&type=stdout")).text.splitlines()
    assert json.loads(frames[-1]) == {"Data": "dHdvCg==", "File": "alloc/logs/t.stdout.1", "Offset": 4}
    steps, events = [lambda path: path.write_bytes(b""), lambda path: path.unlink()], []

    def on_frame(chunk):
        if chunk.strip(b"{}\n"):
            events.append(json.loads(chunk).get("FileEvent"))
            steps and steps.pop(0)(logs / "core")

    await http.send("GET", f"/v1/client/fs/stream/{id_}?path=alloc/logs/core", on_chunk=on_frame)
    assert events == [None, "file truncated", "file deleted"]


class Scripted:
    """A node whose streams follow a script."""

    sent, is_cancelled = 0, False

    @handles(api.FS_LOGS)
    async def logs(self, request, call):
        await call.stream.send(encode(FileFrame(data=b"old")))
        await asyncio.sleep(2.5)
        raise Unavailable("the node has gone")

    @handles(api.FS_STREAM)
    async def endless(self, request, call):
        try:
            while True:
                await call.stream.send(encode(FileFrame(data=b"x")))
                self.sent += 1
        finally:
            self.is_cancelled = True

    @handles(api.ALLOC_STATS)
    async def stats(self, request, call):
        gpu = api.DeviceUsage(vendor="v", type="gpu", name="n", id="0")
        used = {"t": api.TaskUsage(memory_rss_bytes=1, memory_cache_bytes=2, devices=(gpu,))}
        return api.AllocStatsResponse(tasks=used | {"u": api.TaskUsage(memory_rss_bytes=4)})

    @handles(api.ALLOC_RESTART)
    async def restart(self, request, call):
        self.request = request
        return api.Empty()

    @handles(api.ALLOC_EXEC)
    async def echo(self, request, call):
        self.request = request
        while not (given := decode(await call.stream.recv(), api.ExecInput)).close:
            await call.stream.send(encode(api.ExecOutput(stdout=given.stdin or b"%d" % given.rows)))
        await call.stream.send(encode(api.ExecOutput(exited=True, exit_code=3)))


async def talk(http, found, *messages, accepts=10**6):
    """The task of one request, a queue to the application, and what the application has sent."""
    incoming, sent = asyncio.Queue(), []
    for each in messages:
        incoming.put_nowait(each)

    async def take(message):
        sent.append(message)
        if len(sent) >= accepts:
            await asyncio.Event().wait()

    task = asyncio.ensure_future(http.app(found, incoming.get, take))
    await asyncio.wait([task], timeout=5)
    return task, incoming, sent


async def test_a_stream_has_heartbeats_and_a_bounded_buffer_and_does_not_hide_a_failure(kit):
    node, http = Scripted(), HttpKit(kit)
    id_ = await place(kit, node)
    get = {"method": "GET"}
    task, _, sent = await talk(http, scope("http", f"/v1/client/fs/logs/{id_}?task=t&type=stderr") | get)
    assert [each["body"] for each in sent[1:]] == [b'{"Data":"b2xk"}\n', b"{}\n", b"{}\n"]
    assert task.result() is None and sent[-1]["more_body"]
    task, incoming, _ = await talk(http, scope("http", f"/v1/client/fs/cat/{id_}?path=a") | get, accepts=3)
    assert node.sent == STREAM_CREDIT and not task.done()
    incoming.put_nowait({"type": "http.disconnect"})
    await kit.until("the end of the node's stream", lambda: node.is_cancelled)
    await cancelled(task)


async def test_usage_and_restarts(kit):
    node, http = Scripted(), HttpKit(kit)
    path = f"/v1/client/allocation/{await place(kit, node)}"
    total, one = [(await http.get(f"{path}/stats{query}"))["ResourceUsage"] for query in ("", "?task=u")]
    assert (total["MemoryStats"]["Usage"], one["MemoryStats"]["Usage"]) == (7, 4)
    assert (total["DeviceStats"][0]["Type"], one["DeviceStats"]) == ("gpu", [])
    for body, task in (({"TaskName": "t"}, "t"), (None, "")):
        assert await http.put(f"{path}/restart", body) == {"Index": 0} and node.request.task == task


async def test_the_log_of_a_node(kit):
    http, log = HttpKit(kit), MonitorHandler()
    await place(kit, NodeMonitor(log))
    for level, text in ((logging.INFO, "usual"), (logging.ERROR, "unusual")):
        log.emit(logging.LogRecord("encamp", level, "", 0, text, (), None))
    target = f"/v1/agent/monitor?node_id={kit.allocs('web')[0].node_id[:8]}&plain=true&log_level="
    task, _, sent = await talk(http, scope("http", f"{target}warn") | {"method": "GET"})
    assert [each["body"].split()[-1] for each in sent[1:] if each["body"]] == [b"unusual"]
    await cancelled(task)
    assert (await http.refusal("GET", f"{target}loud"))[0] == 400


async def test_commands_and_actions_over_a_websocket(guarded):
    node, http = Scripted(), HttpKit(guarded, Role.HTTP)
    id_, root = await place(guarded, node), await new_token(guarded, type="management")
    hello, end = {"version": 1, "auth_token": root.secret_id}, {"stdin": {"close": True}}

    async def session(target, *messages):
        texts = [{"type": "websocket.receive", "text": json.dumps(each)} for each in messages]
        found = scope("websocket", f"{target}&ws_handshake=true")
        task, _, (_, *sent, last) = await talk(http, found, {"type": "websocket.connect"}, *texts)
        await task
        return [json.loads(each["text"]) for each in sent], (last["code"], last["reason"])

    run = f"/v1/client/allocation/{id_}/exec?task=t&tty=true&command={quote(json.dumps(['sh']))}"
    large = {"stdin": {"data": b64encode(b"x" * 70_000).decode()}}
    sent, closed = await session(run, hello, large, {}, {"tty_size": {"height": 7, "width": 9}}, end)
    assert b"".join(b64decode(each["stdout"]["data"]) for each in sent[:3]) == b"x" * 70_000 + b"7"
    assert (sent[-1], closed) == ({"exited": True, "result": {"exit_code": 3}}, (1000, ""))
    assert (node.request.command, node.request.tty) == (("sh",), True)
    assert (await session(f"/v1/job/web/action?allocID={id_}&task=t&action=a", hello, end))[1][0] == 1000
    assert node.request.action == "a"
    for target, messages, said in (
        (run, [{"version": 1, "auth_token": "wrong"}], "Permission denied"),
        (run, [{"version": 2}], "unsupported handshake"),
        (run, [hello, {"stdin": 3}], "cannot read a message"),
        (f"{run}&command=sh", [hello], "cannot read the parameter command"),
        (run.replace(id_, "é" * 99), [hello], 'Unknown allocation "é'),
        (f"/v1/job/other/action?allocID={id_}&action=a", [hello], "does not have allocation"),
    ):
        sent, (code, reason) = await session(target, *messages)
        assert (sent, code) == ([], 1008) and said in reason and len(reason.encode()) <= 123
