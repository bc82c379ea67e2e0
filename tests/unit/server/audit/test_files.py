"""Rotation of the audit log, and reading across its files."""

import json
from contextlib import closing

from daemon.config.settings import AuditSettings
from daemon.server.audit import files
from daemon.server.audit.entries import line

NOW_NS = 1_800_000_000 * 10**9


def write(path, numbers, at_s=0, **settings):
    with closing(files.AuditFile(AuditSettings(path=str(path), **settings))) as file:
        for number in numbers:
            file.append(line({"padding": "x" * 900}, number, NOW_NS + at_s * 10**9), NOW_NS + at_s * 10**9)


def numbers(found):
    return [json.loads(each)["payload"]["id"] for each in found.lines]


def test_a_reader_misses_nothing_when_files_rotate(tmp_path, monkeypatch):
    path = tmp_path / "audit.log"
    empty = files.read(path, 5, None)
    write(path, range(3))
    assert numbers(files.read(path, 0, empty.cursor)) == [0, 1, 2]
    last = files.read(path, 2, None)
    assert numbers(last) == [1, 2] and files.read(path, 0, None).cursor == last.cursor
    write(path, range(3, 300), rotate_bytes=100_000)
    assert len(files.rotated(path)) == 3
    assert numbers(files.read(path, 2, last.cursor)) == list(range(3, 300))
    monkeypatch.setattr(files, "AUDIT_LINES_MAX", 10)
    cut = files.read(path, 2, last.cursor)
    assert cut.is_cut and numbers(cut) == list(range(290, 300))


def test_age_counts_across_restarts_and_old_files_are_deleted(tmp_path):
    path = tmp_path / "audit.log"
    (tmp_path / "audit-notes.log").write_text("not ours")
    for number in range(8):
        write(path, [number], at_s=40 * number, rotate_duration_s=60, rotate_max_files=2)
    assert numbers(files.read(path, 99, None)) == [2, 3, 4, 5, 6, 7]
    assert len(list(tmp_path.iterdir())) == 4


def test_a_line_that_a_crash_has_cut_damages_no_other(tmp_path):
    path = tmp_path / "audit.log"
    write(path, [0, 1])
    path.write_bytes(path.read_bytes()[:-9])
    write(path, [2])
    assert numbers(files.read(path, 9, None)) == [0, 2]
