"""A sender and a receiver on this machine's files, and streams that no honest sender writes."""

import os
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.copying import accounts
from daemon.copying.receiver import name_of, receive
from daemon.copying.records import CopyError, Enter, File, Leave, Link, encode
from daemon.copying.sender import send
from daemon.copying.side import Side
from tests.support.banks import examples

TOP = Enter(b"top", 0o755, 0)


def copy(source, destination):
    receive(send(source.encode(), Side(), 1000), destination.encode(), name_of(source).encode(), Side())


def listing(folder):
    return sorted(str(path.relative_to(folder)) for path in Path(folder).rglob("*"))


def stream(*records):
    return [encode(record) + b"x" * getattr(record, "size", 0) for record in records]


@pytest.fixture(autouse=True)
def folders(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("src/sub").mkdir(parents=True)
    Path("src/sub/file").write_bytes(bytes(range(256)) * 20)
    Path("dst").mkdir()


@pytest.mark.parametrize(
    ("source", "destination", "expected"),
    [
        ("src/sub/file", "dst", ["file"]),
        ("src/sub/file", "dst/", ["file"]),
        ("src/sub/file", "dst/new", ["new"]),
        ("src/sub", "dst", ["sub", "sub/file"]),
        ("src/sub/", "dst", ["sub", "sub/file"]),
        ("src/sub/.", "dst", ["file"]),
        ("src/sub/..", "dst", ["sub", "sub/file"]),
        ("src/sub", "dst/new", ["new", "new/file"]),
        ("src/sub", "dst/new/", ["new", "new/file"]),
    ],
)
def test_destinations_mean_what_they_mean_for_cp(source, destination, expected):
    copy(source, destination)
    assert listing("dst") == expected
    assert Path("dst", expected[-1]).read_bytes() == bytes(range(256)) * 20


@pytest.mark.parametrize(
    ("source", "destination", "reason"),
    [
        ("src/none", "dst", "cannot read src/none: No such file"),
        ("src/sub/file", "dst/new/", "no such folder"),
        ("src/sub/file", "dst/new/file", "No such file"),
        ("dst", "src/sub/file", "a folder cannot replace a file"),
        ("pipe", "dst", "not a file, a folder or a link"),
        ("src/sub/file", "pipe", "not a regular file"),
        ("src/sub/file", "stdout", "it is a link"),
    ],
)
def test_what_cannot_be_copied_changes_nothing(source, destination, reason):
    os.mkfifo("pipe")
    os.symlink("pipe", "stdout")
    before = listing(".")
    with pytest.raises(CopyError, match=reason):
        copy(source, destination)
    assert listing(".") == before and Path("pipe").is_fifo()


def test_modes_times_links_and_odd_names_arrive_and_a_replaced_file_keeps_its_mode():
    odd = Path(os.fsdecode(b"src/\xff\n"))
    odd.touch()
    odd.chmod(0o4700)
    os.utime(odd, (5, 5))
    Path("src/link").symlink_to("/etc/passwd")
    os.mkfifo("src/pipe")
    Path("src/sub").chmod(0o500)
    Path("src/secret").write_text("new")
    Path("dst/secret").touch(0o600)
    copy("src/.", "dst")
    facts = Path("dst", odd.name).stat()
    assert (facts.st_mode & 0o7777, facts.st_mtime) == (0o700, 5)
    assert os.readlink("dst/link") == "/etc/passwd" and not Path("dst/pipe").exists()
    assert Path("dst/sub").stat().st_mode & 0o777 == 0o500 and Path("dst/sub/file").exists()
    assert (Path("dst/secret").read_text(), Path("dst/secret").stat().st_mode & 0o777) == ("new", 0o600)


def test_an_interrupted_copy_leaves_the_old_file_and_nothing_else():
    Path("dst/file").write_text("old")
    chunks = list(send(b"src/sub/file", Side(), 1000))
    with pytest.raises(CopyError, match="interrupted"):
        receive(chunks[:-1], b"dst", b"file", Side())
    assert listing("dst") == ["file"] and Path("dst/file").read_text() == "old"


def test_a_file_that_shrinks_is_an_error():
    chunks = send(b"src/sub/file", Side(), 1000)
    next(chunks)
    os.truncate("src/sub/file", 0)
    with pytest.raises(CopyError, match="became shorter"):
        list(chunks)


def test_the_sender_does_not_choose_the_name():
    receive(stream(File(b".profile", 0o644, 0, 1)), b"dst", b"report", Side())
    assert listing("dst") == ["report"]


def test_links_in_the_destination_are_replaced_or_refused_and_never_followed():
    Path("dst/file").symlink_to("../src/sub/file")
    Path("dst/out").symlink_to("../src")
    with pytest.raises(CopyError, match="a folder cannot replace a file or a link"):
        receive(stream(TOP, File(b"file", 0o644, 0, 1), Enter(b"out", 0o755, 0)), b"dst", b"", Side())
    assert Path("dst/file").read_text() == "x" and Path("src/sub/file").stat().st_size == 5120


def test_endless_nesting_is_refused():
    with pytest.raises(CopyError, match="100 folders deep"):
        receive(stream(*[TOP] * 200), b"dst", b"", Side())


NAMES = st.sampled_from([b"a", b"b", b"..", b".", b"", b"../x", b"a/x", b"a\0", b"n" * 300])
RECORDS = st.one_of(
    st.builds(File, NAMES, st.just(0o644), st.integers(-(2**63), 2**63 - 1), st.integers(-1, 3)),
    st.builds(Enter, NAMES, st.just(0o755), st.just(0)),
    st.builds(Link, NAMES, st.sampled_from([b"..", b"../outside", b"../outside/file", b"", b"\0"])),
    st.just(Leave()),
)


@settings(max_examples=examples(200, 10_000), deadline=None)
@given(st.lists(RECORDS, max_size=8), st.binary(max_size=30))
def test_no_stream_writes_outside_the_destination(records, noise):
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "outside").mkdir()
        Path(folder, "outside/file").write_text("mine")
        with suppress(CopyError):
            receive([*stream(TOP, *records), noise], f"{folder}/dst".encode(), b"", Side())
        assert sorted(os.listdir(folder)) == ["dst", "outside"] and listing(f"{folder}/outside") == ["file"]
        assert Path(folder, "outside/file").read_text() == "mine"


PASSWD = "root:x:0:0::/:\n7:x:0:0::/:\napp:x:1000:100::/:\nbroken\n"
GROUPS = "users:x:100:\nvideo:x:44:other,app\naudio:x:29:\n"


@pytest.mark.parametrize(
    ("user", "extra", "expected"),
    [
        ("", (), (0, 0, [])),
        ("app", (), (1000, 100, [44])),
        ("1000", ("audio", "5"), (1000, 100, [29, 5, 44])),
        ("app:audio", (), (1000, 29, [])),
        ("7", (), (7, 0, [])),
        ("7:8", (), (7, 8, [])),
    ],
)
def test_users_are_those_of_the_container(user, extra, expected):
    assert accounts.resolve(user, extra, PASSWD, GROUPS) == expected


@pytest.mark.parametrize("user", ["ghost", "app:ghosts", "4294967295"])
def test_an_unknown_user_is_not_root(user):
    with pytest.raises(CopyError, match="does not have"):
        accounts.resolve(user, (), PASSWD, GROUPS)


@settings(max_examples=examples(100, 10_000))
@given(st.text("07x:,\n²-"), st.text("07x:,\n²-"))
def test_no_file_changes_a_user_that_is_given_as_a_number(passwd, groups):
    assert accounts.resolve("7", (), passwd, groups).uid == 7
