"""`python -m daemon.fetch`: reads an order from standard input, carries it out, and answers with lines of JSON.

The agent starts it in a process group of its own and ends it. It may write only into the folder of the order.
"""

import codecs
import errno
import importlib
import os
import sys
import time

import msgspec

from daemon.fetch.confine import confine
from daemon.fetch.order import FetchError, Order, Reply, WrongFile, printable
from daemon.fetch.web import tls
from daemon.fetch.work import carry_out
from plugins.sizes import size

#: for names of hosts, and of files in zip archives. Python loads these modules when they are needed, and then this
#: process may not be able to read them any more.
_CODECS = ("idna", "cp437", "utf-8-sig", "utf-16")
#: seconds between two lines of progress.
_EVERY_S = 0.5


def _reply(reply: Reply) -> None:
    os.write(1, msgspec.json.encode(reply) + b"\n")


def _explain(error: OSError, order: Order) -> str:
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return f"not enough disk space for {order.name} in the node's allocation directory"
    if error.errno == errno.EFBIG:
        most = size(max(order.limits.download_bytes, order.limits.unpacked_bytes))
        return f"{order.name} has a file of more than {most}, the limit in the agent's artifact block"
    return printable(f"{order.name} cannot be written: {error}")


def main() -> int:
    """Returns the exit status, which is 0 also for a download that failed."""
    order = msgspec.json.decode(sys.stdin.buffer.read(), type=Order)
    os.fchdir(order.folder)
    if order.url.startswith("https:"):
        tls(not order.insecure)  # only the agent's user may be able to read the certificates
    if order.name_server is not None and ".consul" in f"{order.url} {order.checksum_url}".lower():
        importlib.import_module("daemon.fetch.names")
    for name in _CODECS:
        codecs.lookup(name)
    try:
        confine(order)
    except OSError as error:
        why = f"this node cannot download: its agent is root and may not start a process as another user: {error}"
        _reply(Reply(is_end=True, error=why))
        return 0
    last_s = time.monotonic()

    def progress(done: int, total: int) -> None:
        nonlocal last_s
        if time.monotonic() - last_s > _EVERY_S:
            last_s = time.monotonic()
            _reply(Reply(done_bytes=done, total_bytes=total))

    try:
        carry_out(order, progress)
    except FetchError as error:
        _reply(Reply(is_end=True, error=printable(str(error)), is_wrong=isinstance(error, WrongFile)))
    except OSError as error:
        _reply(Reply(is_end=True, error=_explain(error, order)))
    except MemoryError:
        _reply(Reply(is_end=True, error=f"{order.name} needs too much memory to be unpacked"))
    else:
        _reply(Reply(is_end=True))
    return 0


if __name__ == "__main__":
    sys.exit(main())
