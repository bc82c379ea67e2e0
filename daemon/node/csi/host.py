"""What CSI needs from the machine: directories, the list of mounts, and the plugins' sockets.

    DATA_DIR/csi/sockets/NAME/csi.sock           of one task
    DATA_DIR/csi/{node,controller}/PLUGIN/...    where the plugin mounts volumes

Theory: a plugin can write to its directories, so no link in them is followed. A mount point is never opened, because
that hangs while its server is away, and is removed only with rmdir, which cannot delete the data of a volume.
All methods block, except `call`.
"""

import os
import threading
from contextlib import ExitStack, suppress
from pathlib import Path, PurePosixPath

from daemon.node.grpc.client import Address, call
from daemon.node.grpc.codec import Message
from daemon.node.grpc.errors import GrpcError
from plugins import mounts
from plugins.folder import Folder, by_descriptor
from plugins.private import private_directory

SOCKET = "csi.sock"


class CSIHost:
    """The real machine. Paths are relative to `root`."""

    def __init__(self, data_dir: Path) -> None:
        self.root = Path(os.path.realpath(data_dir)) / "csi"
        self._changing = threading.Lock()

    def prepare_plugin(self, sockets: str, base: str, *, is_isolated: bool) -> None:
        """Create the two directories of a plugin's task. Raises: OSError."""
        with self._changing:
            private_directory(self.root)
            if is_isolated:
                mounts.make_shared(self.root)
            with Folder.at(self.root) as root:
                root.reach(PurePosixPath(base).parts, make=0o755).close()
                # the image may choose any user; other users of the node cannot enter `root`
                with (
                    root.make("sockets", 0o755) as parent,
                    parent.make(PurePosixPath(sockets).name, 0o777) as own,
                ):
                    with suppress(FileNotFoundError):
                        os.unlink(SOCKET, dir_fd=own.fd)

    def remove_plugin(self, sockets: str) -> None:
        """Remove the directory of a task's socket, and with the last one the mount of `root`. Raises: OSError."""
        with self._changing, suppress(FileNotFoundError):
            mounts.unmount_below(self.root / sockets)
            with Folder.at(self.root / "sockets") as parent:
                parent.remove(PurePosixPath(sockets).name)
                is_last = not parent.names()
            if is_last and mounts.mounts_below(self.root) == [self.root]:
                mounts.unmount_below(self.root)

    def make(self, path: str) -> None:
        """Create a directory, unless it exists. Raises: OSError."""
        *parts, name = PurePosixPath(path).parts
        with Folder.at(self.root) as root, root.reach(parts, make=0o755) as parent, suppress(FileExistsError):
            os.mkdir(name, 0o755, dir_fd=parent.fd)

    def remove(self, path: str, depth: int) -> None:
        """Remove a directory and so many of its parents, as far as they are empty."""
        parts = PurePosixPath(path).parts
        for end in range(len(parts), len(parts) - depth - 1, -1):
            with suppress(OSError), Folder.at(self.root) as root, root.reach(parts[: end - 1]) as parent:
                os.rmdir(parts[end - 1], dir_fd=parent.fd)

    def is_mounted(self, path: str, *, or_below: bool = False) -> bool:
        """Whether this is a mount point."""
        wanted = self.root / path
        return any(
            each == wanted or (or_below and wanted in each.parents) for each in mounts.mounts_below(self.root)
        )

    async def call[M: Message](
        self, sockets: str, method: str, request: Message, answer: type[M], timeout_s: float
    ) -> M:
        """Call the plugin that has its socket in this directory. Raises: GrpcError."""
        with ExitStack() as opened:
            try:
                # a descriptor also avoids the limit on the length of a socket's path
                with Folder.at(self.root) as root, root.reach(PurePosixPath(sockets).parts) as folder:
                    address = Address(path=by_descriptor(opened.enter_context(folder.handle(SOCKET))))
            except OSError as error:
                raise GrpcError(
                    "UNAVAILABLE", f"the plugin has no socket {SOCKET}: {error.strerror}"
                ) from None
            return await call(address, method, request, answer, timeout_s=timeout_s)
