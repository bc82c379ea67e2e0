"""Archives as real programs write them, and that no damaged one is unpacked as if it were whole."""

import bz2
import gzip
import io
import lzma
import os
import random
import shutil
import struct
import zipfile
import zlib
from compression import zstd

import pytest

from daemon.fetch.archives import Unpacker
from daemon.fetch.order import FetchError, Limits
from tests.support.artifactkit import tarball

FILES = {f"d/f{at}": random.Random(at).randbytes(40) * 8 for at in range(4)}
TAR = tarball(*FILES.items(), kind="")
#: each member has a header and one block of content.
TAR_USED = 2 * 512 * len(FILES)
COMPRESSORS = {
    "gz": lambda data: gzip.compress(data, mtime=0),
    "bz2": lambda data: bz2.compress(data, 1),
    "xz": lambda data: lzma.compress(data, preset=0),
    "zst": lambda data: zstd.compress(data, options={zstd.CompressionParameter.checksum_flag: 1}),
}


def zipped(files, method=zipfile.ZIP_STORED, **facts):
    data = io.BytesIO()
    with zipfile.ZipFile(data, "w") as archive:
        for name, content in files.items():
            info = zipfile.ZipInfo(name)
            for key, value in facts.items():
                setattr(info, key, value)
            archive.writestr(info, content, method)
    return data.getvalue()


def unpack(folder, data, kind="tar", files=100, **facts):
    """Name -> content or link target of what was unpacked; "" names a single file."""
    out = folder / "out"
    shutil.rmtree(out) if out.is_dir() else out.unlink(missing_ok=True)
    limits = Limits(download_bytes=1 << 20, unpacked_bytes=1 << 20, files=files)
    Unpacker("x", limits, **facts).unpack(io.BytesIO(data), kind, str(out))
    if out.is_file():
        return {"": out.read_bytes()}
    return {
        str(path.relative_to(out)): os.readlink(path) if path.is_symlink() else path.read_bytes()
        for path in out.rglob("*")
        if path.is_symlink() or path.is_file()
    }


def samples():
    """(kind, data, what is in it, offsets that a checksum covers, lengths at which a shorter file is valid)."""
    headers = [at for at in range(TAR_USED + 512) if at % 1024 < 512]
    yield pytest.param("tar", TAR, FILES, headers, (), id="tar")
    text = b"".join(FILES.values())
    for name, pack in COMPRESSORS.items():
        yield pytest.param("tar", pack(TAR), FILES, (), (), id=f"tar.{name}")
        yield pytest.param(
            "tar", pack(TAR[:2048]) + pack(TAR[2048:]), FILES, (), (), id=f"tar.{name}-parallel"
        )
        yield pytest.param(name, pack(text), {"": text}, (), (), id=name)
        first = pack(text[:500])
        yield pytest.param(
            name, first + pack(text[500:]), {"": text}, (), (len(first),), id=f"{name}-parallel"
        )
    for method in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED, zipfile.ZIP_BZIP2, zipfile.ZIP_LZMA):
        data = zipped(FILES, method)
        # the type of a file is stored once and without a checksum
        covered = [at for at in range(len(data)) if data[at - 41 : at - 37] != b"PK\1\2"]
        yield pytest.param("zip", data, FILES, covered, (), id=f"zip-{method}")


@pytest.mark.parametrize("count", [90, pytest.param(3000, marks=pytest.mark.long)])
@pytest.mark.parametrize(("kind", "data", "whole", "covered", "valid_lengths"), list(samples()))
@pytest.mark.sampled
def test_a_truncated_or_corrupt_archive_fails_or_gives_exactly_its_files(
    tmp_path, kind, data, whole, covered, valid_lengths, count
):
    assert unpack(tmp_path, data, kind) == whole
    chance = random.Random(len(data))
    lengths = {*range(0, len(data), 512), len(data) - 1, *chance.choices(range(len(data)), k=count // 3)}
    damaged = {f"cut at {at}": data[:at] for at in lengths.difference(valid_lengths)}
    for at in chance.choices(covered or range(len(data)), k=count):
        mask = chance.choice((1 << chance.randrange(8), chance.randrange(1, 256)))
        damaged[f"byte {at} ^ {mask}"] = data[:at] + bytes([data[at] ^ mask]) + data[at + 1 :]
    refused = 0
    for damage, variant in damaged.items():
        try:
            assert unpack(tmp_path, variant, kind) == whole, damage
        except FetchError:
            refused += 1
    assert refused > len(damaged) // 2


def test_a_header_of_zeros_is_not_taken_for_the_end(tmp_path):
    with pytest.raises(FetchError, match="members after its end marker"):
        unpack(tmp_path, TAR[:1024] + bytes(1024) + TAR[2048:])


def test_a_zip_entry_that_a_corrupt_length_hides_is_missed(tmp_path):
    data = bytearray(zipped(FILES))
    data[data.index(b"PK\1\2") + 33] = 1  # the length of the first entry's comment
    with pytest.raises(FetchError, match="1 of 4 entries"):
        unpack(tmp_path, data, "zip")


def test_a_tar_without_an_end_marker_needs_a_checksum(tmp_path):
    with pytest.raises(FetchError, match="end marker is missing.*checksum"):
        unpack(tmp_path, TAR[:TAR_USED])
    assert unpack(tmp_path, TAR[:TAR_USED], is_verified=True) == FILES


def test_harmless_oddities_of_compressors_are_accepted(tmp_path):
    skippable = struct.pack("<III", 0x184D2A50, 4, 0)
    assert unpack(tmp_path, skippable + zstd.compress(TAR)) == FILES
    assert unpack(tmp_path, gzip.compress(TAR) + b"a signature") == FILES
    assert unpack(tmp_path, lzma.compress(TAR, lzma.FORMAT_ALONE)) == FILES
    assert unpack(tmp_path, lzma.compress(b"a") + bytes(8) + lzma.compress(b"b"), "xz") == {"": b"ab"}
    assert unpack(tmp_path, tarball(("BZh9", b"x"), kind="")) == {"BZh9": b"x"}


@pytest.mark.parametrize(
    ("raw", "system", "unicode_path", "name"),
    [
        ("menü 日本".encode(), 3, "", "menü 日本"),
        ("menü".encode(), 0, "", "menü"),
        ("menü".encode("cp437"), 0, "", "menü"),
        ("меню".encode("cp866"), 0, "меню", "меню"),
        (b"men\xfc", 3, "", "men\udcfc"),
        (b"conf\\app.ini", 0, "", "conf/app.ini"),
        (b"a\\x2db.mount", 3, "", "a\\x2db.mount"),
    ],
)
def test_names_in_a_zip_arrive_as_they_were_packed(tmp_path, raw, system, unicode_path, name):
    field = struct.pack("<BI", 1, zlib.crc32(raw)) + unicode_path.encode()
    extra = struct.pack("<HH", 0x7075, len(field)) + field if unicode_path else b""
    stand_in = "Q" * len(raw)
    data = zipped({stand_in: b"x"}, create_system=system, extra=extra).replace(stand_in.encode(), raw)
    assert unpack(tmp_path, data, "zip") == {name: b"x"}


def test_absolute_names_stay_inside_and_backslashes_do_not_lead_out(tmp_path):
    assert unpack(tmp_path, zipped({"/": b"", "/a/b": b"x"}), "zip") == {"a/b": b"x"}
    assert unpack(tmp_path, tarball(("/a", b"x"), ("/b", "= /a"))) == {"a": b"x", "b": b"x"}
    with pytest.raises(FetchError, match="points outside the archive"):
        unpack(tmp_path, zipped({"..\\x": b""}, create_system=0), "zip")


def test_the_later_of_two_members_counts_and_a_link_may_have_two_names(tmp_path):
    members = ("a", b"x"), ("a", "-> c"), ("b", "-> c"), ("b", b"y"), ("d", "= a")
    assert unpack(tmp_path, tarball(*members)) == {"a": "c", "b": b"y", "d": "c"}


@pytest.mark.parametrize(
    ("members", "why"),
    [
        ([(f"{at}/{'d/' * 30}f", b"") for at in range(4)], "more than 100 files"),
        ([("d/" * 1500 + "f", b"")], "more than 100 levels"),
        ([("a", b""), ("a/b", b"")], "'a' both as a file and as a directory"),
        ([("a/b", b""), ("a", b"")], "'a' both as a file and as a directory"),
    ],
)
def test_implied_folders_are_counted_and_checked(tmp_path, members, why):
    with pytest.raises(FetchError, match=why):
        unpack(tmp_path, tarball(*members))
