"""Sends a tar archive to a volume, or receives one, and shows the progress."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from itertools import chain
from typing import BinaryIO, cast

from daemon.api.volume_data import VOLUME_EXPORT, VOLUME_IMPORT
from daemon.cli.connection.node_stream import NodeStream
from daemon.cli.connection.session import Session
from daemon.cli.following.volume_follow import await_node
from daemon.cli.terminal.meter import Meter
from daemon.cli.terminal.text import clean, size
from daemon.fetch.compression import Damaged, Decompressed
from daemon.fetch.members import tar_compression
from daemon.fetch.tar_streams import PIECE_BYTES, PieceReader, gathered
from daemon.model.errors import InvalidInput, PeerFault, PermissionDenied, Unavailable


def download(session: Session, volume: str, path: str) -> Iterator[bytes]:
    """The archive of a volume. Raises: EncampError; the archive then lacks its end marker."""
    count = 0
    with NodeStream(session, VOLUME_EXPORT, id=volume, path=path) as stream, Meter() as meter:
        while (frame := stream.recv()) is not None:
            yield frame
            count += len(frame)
            meter.show(f"Exported {size(count)}")


def upload(session: Session, volume: str, pieces: Iterable[bytes], **where: str) -> int:
    """Import an archive. Returns its size. Raises: EncampError."""
    count = 0
    with session.stream(VOLUME_IMPORT, id=volume, **where) as stream, Meter() as meter:
        try:
            for frame in gathered(pieces):
                stream.send(frame)
                count += len(frame)
                meter.show(f"Sent {size(count)}")
        except Damaged as error:
            raise InvalidInput(f"nothing was imported: the archive is damaged: {error}") from None
        except (Unavailable, PeerFault) as error:
            raise Unavailable(f"nothing was imported: {error.message}") from None
        stream.send(b"")  # marks the end of the archive
        if (warnings := stream.recv()) is None:
            raise Unavailable(
                f"the node has not confirmed the import; `encamp volume export {volume}` shows what it has"
            )
        stream.recv()  # waits for the end of the stream
    for each in warnings.decode().splitlines():
        session.console.warn(clean(each))
    with suppress(PermissionDenied):
        await_node(session, volume, where.get("namespace") or session.namespace)
    return count


def decompressed(file: BinaryIO) -> Iterator[bytes]:
    """The pieces of a tar archive with any compression. Raises: Damaged."""
    head = file.read(512)
    pieces = chain([head], iter(lambda: file.read(PIECE_BYTES), b""))
    if not (kind := tar_compression(head)):
        return pieces
    plain = Decompressed(cast(BinaryIO, PieceReader(pieces)), kind)
    return iter(lambda: plain.read(PIECE_BYTES), b"")
