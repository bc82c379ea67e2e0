"""Carries out an order in the current folder: downloads, unpacks, and leaves the result as `OUT`."""

import fnmatch
import os
import shutil
import stat
import tarfile
from contextlib import closing
from typing import BinaryIO

from daemon.fetch.addresses import Gate
from daemon.fetch.archives import Unpacker
from daemon.fetch.checksums import verify
from daemon.fetch.git import Git
from daemon.fetch.order import LOAD, OUT, FetchError, Order, is_file_name
from daemon.fetch.web import Progress, Web

_TREE = "tree"


def carry_out(order: Order, progress: Progress) -> None:
    """Raises: FetchError, OSError."""
    gate = Gate(order.refused, allow_loopback=order.allow_loopback, name_server=order.name_server)
    if order.step == "unpack":
        with open(order.blob, "rb") as blob:
            # the cached file may have been damaged since it was downloaded
            verify(order, blob, [order.checksum] if order.checksum else [])
            _unpack(order, blob, "tar" if order.is_git else order.archive)
        return
    if order.is_git:
        Git(order, gate).clone(_TREE)
        if order.step == "load":
            _pack()
        else:
            _give(order)
        return
    with open(LOAD, "x+b") as file:
        Web(order, gate, progress).download(file)
    if order.step == "all":
        with open(LOAD, "rb") as file:
            _unpack(order, file, order.archive)
        os.unlink(LOAD)


def _pack() -> None:
    """Keep a repository as one file."""
    with closing(tarfile.open(LOAD, "x")) as archive:
        archive.add(_TREE, arcname=".")
    shutil.rmtree(_TREE)


def _unpack(order: Order, file: BinaryIO, kind: str) -> None:
    is_verified = bool(order.checksum or order.checksum_url)
    unpacker = Unpacker(order.name, order.limits, is_verified=is_verified, keeps_times=order.keeps_times)
    if kind in ("tar", "zip"):
        unpacker.unpack(file, kind, _TREE)
        _give(order)
        return
    target = OUT
    if not order.wants_file:
        if not is_file_name(order.name):
            raise FetchError(f"{order.name!r} is not a valid file name")
        os.mkdir(OUT)
        target = f"{OUT}/{order.name}"
    if kind:
        unpacker.unpack(file, kind, target)
    else:
        unpacker.copy(file, target)


def _give(order: Order) -> None:
    """Make the result of a tree: all of it, a folder in it, or a file."""
    found = _inside(order)
    is_folder = stat.S_ISDIR(os.lstat(found).st_mode)
    if order.wants_file and is_folder:
        found = _only_file(order, found)
    elif not order.wants_file and not is_folder:
        os.mkdir(OUT)
        os.rename(found, f"{OUT}/{os.path.basename(found)}")
        return
    os.rename(found, OUT)


def _inside(order: Order) -> str:
    """The path of the wanted folder or file. No link on the way is followed."""
    path = _TREE
    for part in filter(None, order.inner.split("/")):
        names = sorted(os.listdir(path)) if os.path.isdir(path) else []
        # archives of releases often have one folder with the version in its name, which `//*` finds
        found = [part] if part in names else fnmatch.filter(names, part)
        if len(found) > 1:
            some = ", ".join(found[:3])
            raise FetchError(
                f"{order.inner!r} must match one directory or file of {order.name}, but matches {some}"
            )
        if not found or os.path.islink(f"{path}/{found[0]}"):
            raise FetchError(f"{order.name} has no directory or file {order.inner!r}")
        path = f"{path}/{found[0]}"
    return path


def _only_file(order: Order, top: str) -> str:
    found = [f"{folder}/{name}" for folder, _, names in os.walk(top) for name in names]
    if len(found) != 1:
        advice = 'use mode = "dir" for all of them, or URL//path/of/the/file for one'
        raise FetchError(f"{order.name} has {len(found)} files, but mode = file needs exactly one: {advice}")
    return found[0]
