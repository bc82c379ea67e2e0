"""The docker driver's pure parts: notations, log frames and positions, credentials, progress, what answers mean."""

import asyncio
import base64
import json
import os
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from plugins.cpu_rate import CpuRate
from plugins.docker_driver import auth
from plugins.docker_driver.config import AuthBlock
from plugins.docker_driver.create import LABEL_NODE, LABEL_TASK
from plugins.docker_driver.dangling import dangling_ids, own_tasks
from plugins.docker_driver.facts import attributes, ended_mono_ns, exit_result, start_error, stats_of
from plugins.docker_driver.logframes import (
    MESSAGE_BYTES,
    FrameError,
    FrameReader,
    LineReader,
    Message,
    Position,
    Resume,
    Seen,
    stamp_to_unix,
)
from plugins.docker_driver.logpump import PositionFile
from plugins.docker_driver.pull import Progress, pull_error
from plugins.docker_driver.settings import AuthSettings
from plugins.docker_driver.stream import Address, EngineDown, EngineError, open_stream, refusal
from plugins.docker_driver.units import duration_s, size_bytes
from plugins.image_names import full_name, registry_of, split_image
from tests.support.engine_abilities import why_no_oom, why_no_statistics


@pytest.mark.parametrize(
    ("text", "seconds"),
    [("5m", 300), ("1h30m", 5400), ("250ms", 0.25), ("1.5s", 1.5), ("0", 0), ("1m0s", 60)],
)
def test_durations(text: str, seconds: float) -> None:
    assert duration_s(text) == pytest.approx(seconds)


@pytest.mark.parametrize("text", ["", "5", "m", "5 m", "-5m", "5x", "5mm", "1h,"])
def test_durations_that_are_none(text: str) -> None:
    with pytest.raises(ValueError, match="expected a duration"):
        duration_s(text)


def test_sizes() -> None:
    assert [size_bytes(text) for text in ("10", "64m", "1G", "2kb", "1gib")] == [
        10,
        64 << 20,
        1 << 30,
        2048,
        1 << 30,
    ]
    with pytest.raises(ValueError, match="expected a size"):
        size_bytes("big")


@pytest.mark.parametrize(
    ("name", "repository", "tag", "registry"),
    [
        ("redis", "redis", "latest", "docker.io"),
        ("redis:3.2", "redis", "3.2", "docker.io"),
        ("team/app:1", "team/app", "1", "docker.io"),
        ("docker.io/me/app:1", "docker.io/me/app", "1", "docker.io"),
        ("localhost/app", "localhost/app", "latest", "localhost"),
        ("127.0.0.1:5000/app", "127.0.0.1:5000/app", "latest", "127.0.0.1:5000"),
        ("127.0.0.1:5000/a/b:2", "127.0.0.1:5000/a/b", "2", "127.0.0.1:5000"),
        ("quay.io/x@sha256:ab", "quay.io/x", "sha256:ab", "quay.io"),
        ("quay.io/x:1@sha256:ab", "quay.io/x", "sha256:ab", "quay.io"),
    ],
)
def test_image_names(name: str, repository: str, tag: str, registry: str) -> None:
    assert split_image(name) == (repository, tag)
    assert registry_of(name) == registry
    assert split_image(full_name(name)) == (repository, tag)


def stamp(number: int) -> str:
    return f"2026-01-02T03:04:05.{number:09d}Z"


def frame(kind: int, number: int, text: str) -> bytes:
    payload = f"{stamp(number)} {text}".encode()
    return bytes([kind, 0, 0, 0]) + len(payload).to_bytes(4, "big") + payload


MESSAGES = [(1, 1, "a\n"), (2, 2, "err\n"), (1, 3, "long-1"), (1, 3, "long-2\n"), (1, 4, ""), (2, 4, "x y\n")]


@given(st.lists(st.integers(0, 300), max_size=8))
def test_frames_come_out_however_they_are_cut(cuts: list[int]) -> None:
    whole = b"".join(frame(*message) for message in MESSAGES)
    reader = FrameReader()
    found = []
    edges = sorted({0, len(whole), *(min(cut, len(whole)) for cut in cuts)})
    for start, end in zip(edges, edges[1:], strict=False):
        found += reader.feed(whole[start:end])
    kinds = {1: "stdout", 2: "stderr"}
    assert [(m.stream, m.stamp, m.data.decode()) for m in found] == [
        (kinds[kind], stamp(number), text) for kind, number, text in MESSAGES
    ]


@given(st.integers(0, len(MESSAGES)), st.integers(0, len(MESSAGES)))
def test_a_resumed_stream_gives_each_message_once(first: int, back: int) -> None:
    """Break after `first` messages; the engine begins again at or before the position's time."""
    before = Resume(Position())
    got = before.accept(FrameReader().feed(b"".join(frame(*m) for m in MESSAGES[:first])))
    position = before.position
    at = min((number for _, number, _ in MESSAGES[:first]), default=0) if back else 0
    again = [m for m in MESSAGES if m[1] >= at]
    rest = Resume(position).accept(FrameReader().feed(b"".join(frame(*m) for m in again)))
    for name, kind in (("stdout", 1), ("stderr", 2)):
        whole = "".join(text for k, _, text in MESSAGES if k == kind)
        assert (got.get(name, b"") + rest.get(name, b"")).decode() == whole  # type: ignore[call-overload]


def test_times_of_other_zones_are_kept_in_utc() -> None:
    """The log drivers local and journald give the machine's own time, podman's socket fewer digits."""
    for text in ("2026-01-02T04:04:05.000000007+01:00", "2026-01-01T21:34:05.000000007-05:30"):
        payload = f"{text} x\n".encode()
        [found] = FrameReader().feed(bytes([1, 0, 0, 0]) + len(payload).to_bytes(4, "big") + payload)
        assert (found.stamp, found.data) == (stamp(7), b"x\n")
        long = "y" * MESSAGE_BYTES
        lines = LineReader().feed(f"{text} {long}{text} x\n".encode())
        assert [(m.stamp, m.data.decode()) for m in lines] == [(stamp(7), long), (stamp(7), "x\n")]
    [found] = LineReader().feed(b"2026-01-02T04:04:05.5+01:00 x\n")
    assert found.stamp == stamp(500_000_000)


def test_frames_of_the_engines_own_errors_are_no_output() -> None:
    reader = FrameReader()
    text = b"error reading the log"
    found = reader.feed(frame(1, 1, "a\n") + bytes([3, 0, 0, 0]) + len(text).to_bytes(4, "big") + text)
    assert [message.data for message in found] == [b"a\n"]
    assert reader.complaints == [text.decode()]


def test_frames_without_times_are_left_as_they_are() -> None:
    [found] = FrameReader(stamped=False).feed(frame(1, 1, "a line of some log"))
    assert found.data.decode() == f"{stamp(1)} a line of some log"


def test_what_the_engine_has_thrown_away_is_seen() -> None:
    def gap(position: Position, *numbers: int) -> tuple[str, str] | None:
        resume = Resume(position)
        resume.accept(FrameReader().feed(b"".join(frame(1, number, "x") for number in numbers)))
        return resume.gap

    written = Position(Seen(stamp(5), 1), Seen(stamp(3), 1))
    assert gap(written, 7, 8) == (stamp(5), stamp(7))
    assert gap(written, 5, 7) is None
    assert gap(written, 4, 5) is None
    assert gap(Position(), 7) is None


def test_frames_that_are_none() -> None:
    with pytest.raises(FrameError):
        FrameReader().feed(b"HTTP/1.1 200 OK\r\n")


def test_a_terminals_lines() -> None:
    reader = LineReader()
    long = "x" * MESSAGE_BYTES
    data = f"{stamp(1)} a\r\n{stamp(2)} {long}{stamp(3)} rest\n{stamp(4)} no end".encode()
    found = []
    for start in range(0, len(data), 1000):
        found += reader.feed(data[start : start + 1000])
    found += reader.finish()
    assert [m.data.decode() for m in found] == ["a\r\n", long, "rest\n", "no end"]


def test_times_for_the_engine() -> None:
    assert stamp_to_unix("1970-01-01T00:01:00.000000005Z") == "60.000000005"
    assert Position().since() == ""
    assert Position(Seen(stamp(5000), 1), Seen(stamp(3000), 1)).since().endswith(".000002000")
    assert Position(Seen(stamp(3), 1)).since().endswith(".999999003")


@pytest.mark.parametrize(
    ("first", "since"), [(b"ready\n", "3598.999999000"), (b"half a line", "59.999999000")]
)
def test_a_quiet_stream_makes_the_engine_repeat_nothing_unless_its_line_goes_on(first, since):
    resume = Resume(Position())
    resume.accept(
        [
            Message("stderr", "1970-01-01T00:01:00.000000000Z", first),
            Message("stdout", "1970-01-01T01:00:00.000000000Z", b"later\n"),
        ]
    )
    assert resume.position.since() == since


def test_position_file(tmp_path: Path) -> None:
    file = PositionFile(tmp_path / "p.json")
    assert file.load() == Position()
    long, short = Position(Seen(stamp(1), 1000), Seen(stamp(2), 20)), Position(Seen(stamp(1), 1))
    for position in (long, short):
        file.store(position)
        assert file.load() == position
    file.close()
    (tmp_path / "p.json").write_text("{broken")
    assert file.load() == Position()


def header(image: str, block: AuthBlock | None = None, **settings: str) -> dict[str, Any] | None:
    found = auth.registry_header(image, block, AuthSettings(**settings))
    return json.loads(base64.urlsafe_b64decode(found)) if found else None


def test_credentials_of_the_block() -> None:
    assert header("a") is None
    assert header("r.io/a", AuthBlock(username="u", password="p")) == {
        "username": "u",
        "password": "p",
        "email": "",
        "serveraddress": "r.io",
    }


def test_credentials_of_a_file(tmp_path: Path) -> None:
    secret = base64.b64encode(b"u:p:q").decode()
    path = tmp_path / "config.json"
    path.write_text(
        json.dumps(
            {
                "auths": {
                    "https://r.io/v2/": {"auth": secret},
                    "bad.io": {"auth": "%%"},
                    "tok.io": {"identitytoken": "t"},
                }
            }
        )
    )
    file = str(path)
    assert header("r.io/a", config=file) == {"username": "u", "password": "p:q", "serveraddress": "r.io"}
    assert header("tok.io/a", config=file) == {"identitytoken": "t", "serveraddress": "tok.io"}
    assert header("other.io/a", config=file) is None
    assert header("redis", config=file) is None
    path.write_text(
        json.dumps({"auths": {"https://index.docker.io/v1/": {"auth": secret}, "bad.io": {"auth": "%%"}}})
    )
    hub = {"username": "u", "password": "p:q", "serveraddress": "https://index.docker.io/v1/"}
    assert header("docker.io/me/app", config=file) == header("redis", config=file) == hub
    with pytest.raises(auth.AuthError, match="not base64"):
        header("bad.io/a", config=file)
    with pytest.raises(auth.AuthError, match="cannot read the registry credentials file"):
        header("r.io/a", config=str(tmp_path / "missing"))


def test_credentials_of_a_helper(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script = (
        "#!/bin/sh\nread host\ncase $host in\n"
        'r.io) echo \'{"Username": "u", "Secret": "s"}\' ;;\n'
        'tok.io) echo \'{"Username": "<token>", "Secret": "s"}\' ;;\n'
        "odd.io) echo nonsense ;;\n"
        "down.io) echo 'store is locked'; exit 1 ;;\n"
        "*) echo 'credentials not found in native keychain'; exit 1 ;;\nesac\n"
    )
    helper = tmp_path / "docker-credential-toy"
    helper.write_text(script)
    helper.chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    assert header("r.io/a", helper="toy") == {"username": "u", "password": "s", "serveraddress": "r.io"}
    assert header("tok.io/a", helper="toy") == {"identitytoken": "s", "serveraddress": "tok.io"}
    assert header("x.io/a", helper="toy") is None
    for host, why in (("odd.io", "no credentials"), ("down.io", "store is locked")):
        with pytest.raises(auth.AuthError, match=why):
            header(f"{host}/a", helper="toy")
    with pytest.raises(auth.AuthError, match="could not be run"):
        header("r.io/a", helper="missing")
    config = tmp_path / "config.json"
    config.write_text(json.dumps({"credHelpers": {"r.io": "toy"}}))
    assert header("r.io/a", config=str(config)) == {"username": "u", "password": "s", "serveraddress": "r.io"}


def test_pull_progress() -> None:
    progress = Progress()
    lines: list[tuple[dict[str, Any], bool]] = [
        ({"status": "Pulling from x", "id": "3.2"}, True),
        (
            {
                "status": "Downloading",
                "id": "l1",
                "progressDetail": {"current": 1_000_000, "total": 4_000_000},
            },
            True,
        ),
        (
            {
                "status": "Downloading",
                "id": "l1",
                "progressDetail": {"current": 1_000_000, "total": 4_000_000},
            },
            False,
        ),
        ({"status": "Pull complete", "id": "l2", "progressDetail": {}}, True),
    ]
    for line, moved in lines:
        assert progress.feed(line) is moved
    assert progress.summary() == "1 of 2 layers, downloading 1.0 of 4.0 MB"
    progress.feed({"error": "short", "errorDetail": {"message": "the whole story"}})
    assert progress.error == "the whole story"
    progress.feed({"errorDetail": {"message": "of a newer engine"}})
    assert progress.error == "of a newer engine"


@pytest.mark.parametrize(
    ("text", "words", "recoverable"),
    [
        ("manifest for x:9 not found: manifest unknown", "is not in its registry", False),
        (
            "unauthorized: authentication required",
            "was refused .the registry may require an auth block",
            False,
        ),
        (
            "unexpected status from HEAD request to http://r/v2/x/manifests/9: 403 Forbidden",
            "was refused",
            False,
        ),
        ("dial tcp: lookup r.io: no such host", "failed", True),
        ("toomanyrequests: rate limit", "failed", True),
    ],
)
def test_pull_errors(text: str, words: str, recoverable: bool) -> None:
    import re

    error = pull_error("x:9", text, has_auth=False)
    assert re.search(words, error.message)
    assert error.recoverable is recoverable
    assert text in error.message


@pytest.mark.parametrize(
    ("error", "words", "recoverable"),
    [
        (
            EngineError(
                "failed to bind host port for 10.0.0.1:80:172.17.0.2:8080/tcp: address already in use",
                status=500,
            ),
            "10.0.0.1:80 is taken by another program",
            True,
        ),
        (
            EngineError("driver failed: Bind for 0.0.0.0:80 failed: port is already allocated", status=500),
            "0.0.0.0:80 is taken by another program",
            True,
        ),
        (EngineError('exec: "x": executable file not found in $PATH', status=400), "not in image img", False),
        (EngineError('exec: "catatonit": executable file not found', status=500), "`init` needs", False),
        (EngineError("No command specified", status=400), "has no command of its own", False),
        (EngineError("No such image: sha256:1", status=404), "was removed", True),
        (EngineError("network mine not found", status=404), "no such network", False),
        (
            EngineError("unknown or invalid runtime name: nvidia", status=400),
            "NVIDIA Container Toolkit",
            False,
        ),
        (
            EngineError("OCI runtime create failed: invalid x", status=400),
            "refused the container: OCI",
            False,
        ),
        (EngineError("invalid mount", status=400), "refused the container: invalid mount", False),
        (EngineDown("cannot reach"), "cannot reach", True),
    ],
)
def test_start_errors(error: Any, words: str, recoverable: bool) -> None:
    found = start_error(error, "img")
    assert words in found.message
    assert found.recoverable is recoverable


@pytest.mark.parametrize(
    ("state", "expected"),
    [
        ({"Running": True}, None),
        ({"Status": "exited", "ExitCode": 3}, (3, False, "")),
        ({"Status": "exited", "ExitCode": 137, "OOMKilled": True}, (137, True, "")),
        ({"Status": "exited", "ExitCode": 0, "OOMKilled": True}, (0, False, "")),
        ({"Status": "created"}, (0, False, "the container was never started: no reason known")),
    ],
)
def test_how_a_container_ended(state: dict[str, Any], expected: Any) -> None:
    found = exit_result({"State": state})
    assert expected == (found and (found.exit_code, found.oom_killed, found.error))


@pytest.mark.parametrize(("code", "number"), [(137, 9), (143, 15), (128, 0), (255, 0), (1, 0)])
def test_the_signal_in_an_exit_code(code: int, number: int) -> None:
    found = exit_result({"State": {"Status": "exited", "ExitCode": code}})
    assert found is not None
    assert (found.exit_code, found.signal) == (code, number)


def test_cpu_percent_from_two_samples() -> None:
    rate = CpuRate()
    sample: dict[str, Any] = {
        "cpu_stats": {"cpu_usage": {"total_usage": 10**9}},
        "memory_stats": {"usage": 500},
    }
    assert stats_of(sample, rate, 10**9).cpu_percent == 0
    sample["cpu_stats"]["cpu_usage"]["total_usage"] = 15 * 10**8
    found = stats_of(sample, rate, 2 * 10**9)
    assert (found.cpu_percent, found.memory_rss_bytes, found.cpu_total_ns) == (50.0, 500, 15 * 10**8)
    assert stats_of({}, rate, 3 * 10**9).cpu_total_ns == 0


def test_own_containers_are_known_by_label_or_by_their_allocations_directory() -> None:
    def entry(task: str, node: str, *sources: str) -> dict[str, Any]:
        mounts = [{"Type": "bind", "Source": source} for source in sources]
        return {"Id": task, "Labels": {LABEL_TASK: task, LABEL_NODE: node}, "Mounts": mounts}

    listed = [
        entry("ours", "n1"),
        entry("before-the-move", "n0", "/etc/hosts", "/data/alloc/a1/alloc"),
        entry("another-agent", "n2", "/data/alloc-2/a1/alloc"),
        {"Id": "x", "Labels": {LABEL_TASK: "odd"}, "Mounts": None},
    ]
    assert own_tasks(listed, "n1", Path("/data/alloc")) == ["ours", "before-the-move"]
    assert own_tasks(listed, "n1", None) == ["ours"]


def test_what_counts_as_dangling() -> None:
    label = "encamp.task_id"
    listed = [
        {"Id": "known", "Created": 0, "Labels": {label: "a"}},
        {"Id": "young", "Created": 950, "Labels": {label: "b"}},
        {"Id": "old", "Created": 100, "Labels": {label: "c"}},
        {"Id": "odd", "Created": 100, "Labels": None},
    ]
    assert dangling_ids(listed, lambda task: task == "a", 60, 1000) == ["old", "odd"]


def test_addresses_and_refusals() -> None:
    assert Address(url="unix:///x/y.sock").socket_path == "/x/y.sock"
    assert Address(url="tcp://h:1").socket_path == ""
    assert refusal(404, b'{"message":"No such thing"}').message == "No such thing"
    assert refusal(500, b"<html>").message == "<html>"
    assert refusal(500, b"").recoverable


async def test_a_refusal_is_read_although_the_connection_stays_open(tmp_path: Path) -> None:
    async def refuse(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b'HTTP/1.1 409 Conflict\r\nContent-Length: 25\r\n\r\n{"message":"not running"}')
        await reader.read()
        writer.close()

    server = await asyncio.start_unix_server(refuse, tmp_path / "s")
    async with server:
        with pytest.raises(EngineError, match="not running"):
            async with asyncio.timeout(3):
                async with open_stream(Address(url=f"unix://{tmp_path}/s"), "POST", "/x", upgrade=True):
                    pass


class PoorEngine:
    """An engine that runs containers and has little to say of them."""

    def __init__(self, *, memory: int = 0) -> None:
        self.memory = memory
        self.removed = 0

    def __getattr__(self, name: str) -> Any:
        answers: dict[str, Any] = {
            "create_container": {"Id": "c1"},
            "inspect_container": {"State": {"OOMKilled": False}},
            "stats": {
                "cpu_stats": {"cpu_usage": {"total_usage": 5}},
                "memory_stats": {"usage": self.memory},
                "pids_stats": {"current": 1},
            },
        }
        return lambda *args, **kwargs: answers.get(name)

    def remove_container(self, made: str, **options: Any) -> None:
        self.removed += 1


def test_what_an_engine_lacks_is_the_reason_to_skip_its_tests() -> None:
    engine = PoorEngine()
    assert "want of memory" in why_no_oom(engine)
    assert why_no_statistics(engine) == "this Docker engine gives no statistics of memory"
    assert why_no_statistics(PoorEngine(memory=9)) == ""
    assert engine.removed == 2


@pytest.mark.parametrize(
    ("stamp", "ended"),
    [
        ("2026-01-02T03:04:05.5Z", 900 - 55),
        ("2026-01-02T03:05:00Z", 900),
        ("2026-01-02T04:00:00Z", 900),
        ("0001-01-01T00:00:00Z", 0),
        (None, 0),
    ],
)
def test_a_container_ended_when_the_engine_says(stamp, ended):
    second = 1_000_000_000
    now = 1_767_323_100 * second + second // 2
    found = ended_mono_ns({"State": {"FinishedAt": stamp}}, now, 900 * second)
    assert found == pytest.approx(ended * second, abs=second // 2)


@pytest.mark.parametrize(
    ("pools", "address"),
    [
        ([{"Subnet": "172.17.0.0/16", "Gateway": "172.17.0.9"}], "172.17.0.9"),
        # an engine says this until it is started for the second time
        ([{"Subnet": "172.17.0.0/16"}], "172.17.0.1"),
        ([{"Subnet": "10.1.2.3/16"}], None),
        ([{}], None),
        ([], None),
    ],
)
def test_the_address_of_the_bridge_is_known_from_the_first_start(pools, address):
    found = attributes({}, {}, {"IPAM": {"Config": pools}})
    assert found.get("driver.docker.bridge_ip") == address


@pytest.mark.parametrize(
    "text",
    [
        "error parsing HTTP 429 response body: upstream not found",
        "toomanyrequests: access denied for an hour",
    ],
)
def test_a_rate_limit_is_temporary_whatever_its_page_says(text):
    assert pull_error("app", text, has_auth=False).recoverable
