"""A backup inside the archive that Nomad's clients expect: they check its checksums before they keep it.

Theory: the archive is a gzipped tar file of `meta.json`, `state.bin` and `SHA256SUMS`. Our snapshot is `state.bin`.
It has checksums of its own, so a reader needs nothing else of the archive.
"""

import hashlib
import io
import json
import tarfile
import zlib
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import IO

from daemon.consensus.snapshot_file import MAGIC, read_pieces
from daemon.model.errors import InvalidInput

_STATE = "state.bin"
_GZIP = b"\x1f\x8b"


def write_archive(snapshot: Path, index: int, target: IO[bytes]) -> None:
    """Write the archive of a snapshot file. Raises: OSError."""
    size = snapshot.stat().st_size
    meta = json.dumps(
        {"Version": 1, "ID": f"encamp-{index}", "Index": index, "Term": 0, "Size": size}
    ).encode()
    with open(snapshot, "rb") as state, tarfile.open(fileobj=target, mode="w:gz", compresslevel=1) as archive:
        digest = hashlib.file_digest(state, "sha256").hexdigest()
        sums = f"{hashlib.sha256(meta).hexdigest()}  meta.json\n{digest}  {_STATE}\n".encode()
        state.seek(0)
        for name, length, content in (
            ("meta.json", len(meta), io.BytesIO(meta)),
            (_STATE, size, state),
            ("SHA256SUMS", len(sums), io.BytesIO(sums)),
        ):
            info = tarfile.TarInfo(name)
            info.size, info.mode = length, 0o600
            archive.addfile(info, content)


def read_backup(file: IO[bytes], name: str) -> Iterator[bytes]:
    """The pieces of a snapshot, which may be inside an archive. Raises: InvalidInput, at the latest at the end."""
    is_archive = file.read(len(_GZIP)) == _GZIP
    file.seek(0)
    if not is_archive:
        yield from read_pieces(file, name)
        return
    try:
        with tarfile.open(fileobj=file, mode="r:gz") as archive:
            found = next((each for each in islice(archive, 3) if each.name == _STATE and each.isfile()), None)
            state = archive.extractfile(found) if found is not None else None
            if state is None or state.read(len(MAGIC)) != MAGIC:
                raise InvalidInput(
                    f"{name} is not a snapshot of encamp; `encamp migrate` copies from a running Nomad"
                )
            state.seek(0)
            yield from read_pieces(state, name)
    except (tarfile.TarError, EOFError, zlib.error, OSError) as error:
        raise InvalidInput(f"{name} is cut off or damaged: {error}") from error
