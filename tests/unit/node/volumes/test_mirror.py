"""A mirror ends equal to its source, whatever has changed between and during its passes."""

import os
import stat
import time
from contextlib import suppress
from random import Random

import pytest

from daemon.api.volume_data import FileEntry, FilePage, FileQuery, FileRange
from daemon.node.volumes import mirror
from daemon.node.volumes.mirror import Mirror, answer, batches
from tests.support.banks import bank, sample
from tests.support.trees import change, described


def one_pass(copy, source, *, is_final=False, meanwhile=lambda: None):
    """The bytes that were compared, and those that were sent."""
    compared = sent = 0
    page = answer(source, FileQuery(surveys=not is_final))
    copy.begin(page)
    while page.entries:
        wanted = copy.prepare(page.entries)
        for batch in batches(wanted):
            parts = copy.with_digests(batch)
            while parts:
                meanwhile()
                found = answer(source, FileQuery(ranges=tuple(parts))).ranges
                parts = copy.write(parts, found)
                compared += sum(each.length for each in found)
                sent += sum(len(block) for each in found for _, block in each.blocks)
        copy.finish(wanted, is_final=is_final)
        page = answer(source, FileQuery(after=page.entries[-1].path))
    copy.end(is_final=is_final)
    return compared, sent


@pytest.fixture
def settle(monkeypatch):
    monkeypatch.setattr(mirror, "TICK_NS", 11_000_000)
    return lambda: time.sleep(0.012)


@pytest.mark.parametrize("seed", bank(sample([0], range(1, 5)), range(5, 400)))
def test_the_final_pass_gives_an_exact_copy(source, copy, seed, settle, monkeypatch):
    random, made = Random(seed), Mirror(copy)
    monkeypatch.setattr(mirror, "PAGE_BYTES", random.choice([300, 40_000]))
    for _ in range(3):
        change(source, random, 30)
        settle()
        one_pass(made, source, meanwhile=lambda: change(source, random, 1))
        made = Mirror(copy) if random.random() < 0.2 else made
    change(source, random, 15)
    one_pass(made, source, is_final=True)
    assert described(copy) == described(source)


def test_only_changed_files_are_read_and_only_changed_blocks_are_sent(source, copy, settle):
    made = Mirror(copy)
    for name in "ab":
        (source / name).write_bytes(os.urandom(1 << 20))
    with (source / "sparse").open("wb") as file:
        file.truncate(1 << 30)
    settle()
    assert one_pass(made, source)[1] == 2 << 20 and not (copy / "sparse").stat().st_blocks
    with (source / "a").open("r+b") as file:
        os.pwrite(file.fileno(), b"changed", 500_000)
    assert one_pass(made, source, is_final=True) == (1 << 20, mirror.BLOCK_BYTES)


def test_a_final_pass_fails_if_a_file_vanishes(source, copy):
    (source / "a").write_text("data")
    with pytest.raises(ValueError, match="although all tasks had stopped"):
        one_pass(Mirror(copy), source, is_final=True, meanwhile=(source / "a").unlink)


def test_a_volume_that_cannot_fit_is_refused_before_it_fills_the_disk(copy):
    with pytest.raises(OSError, match="more of free disk space"):
        Mirror(copy).begin(FilePage(disk_bytes=1 << 60))


@pytest.mark.parametrize("path", [(b"..", b"secret"), (b"../secret",), (b"link", b"secret")])
def test_neither_side_leaves_its_directory(source, copy, tmp_path, path):
    (secret := tmp_path / "secret").write_text("mine")
    for each in (source, copy):
        (each / "link").symlink_to(tmp_path)
    asked = FileRange(path=path, inode=mirror.files.inode_of(secret.stat()), length=4)
    with suppress(ValueError):
        assert answer(source, FileQuery(ranges=(asked,))).ranges[0].is_gone
    with suppress(ValueError, OSError):
        Mirror(copy).prepare([FileEntry(path=path, mode=stat.S_IFREG)])
    assert secret.read_text() == "mine"
