"""Undoes the Content-Encoding of a response.

Theory: no encoding is requested, but object stores send a file as it was stored. Some servers also label a .gz or .tgz
file with `Content-Encoding: gzip` without compressing it again; such a file is kept as it is.
Source: RFC 9110, 8.4.
"""

from __future__ import annotations

import os
import shutil
from typing import BinaryIO

from daemon.fetch.compression import Damaged, Decompressed, compression_of
from daemon.fetch.order import FetchError, size

_PIECE = 1 << 20
_SPOOL = "decoded"
#: other values, such as "utf-8" and "aws-chunked", are common mistakes in the metadata of objects and mean nothing.
_CODINGS = {"gzip": "gz", "x-gzip": "gz", "deflate": "zlib", "zstd": "zst", "br": "", "compress": ""}


def codings_of(header: str) -> list[str]:
    """The compressions that a Content-Encoding header names, in the order in which they were applied."""
    return [word for each in header.lower().split(",") if (word := each.strip()) in _CODINGS]


def decode(file: BinaryIO, codings: list[str], *, expected: str, limit_bytes: int, url: str) -> None:
    """Replace the content of a file with the decoded one. `expected`: the compression that the file itself has.

    Raises: FetchError, OSError.
    """
    for coding in reversed(codings):
        problem = f"{url} was sent with Content-Encoding: {coding}"
        kind = _CODINGS[coding]
        if not kind:
            raise FetchError(f"{problem}, which is not supported; store the file plain or with gzip")
        file.seek(0)
        with open(_SPOOL, "x+b") as decoded:
            os.unlink(_SPOOL)
            stream = Decompressed(file, kind)
            try:
                while piece := stream.read(_PIECE):
                    if not decoded.tell() and kind == expected != compression_of(piece):
                        return
                    decoded.write(piece)
                    if decoded.tell() > limit_bytes:
                        raise FetchError(
                            f"{problem}, and exceeds the limit of {size(limit_bytes)} when decoded"
                        )
            except Damaged as error:
                raise FetchError(f"{problem}, but {error}") from None
            decoded.seek(0)
            file.seek(0)
            file.truncate()
            shutil.copyfileobj(decoded, file, _PIECE)
