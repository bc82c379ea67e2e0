"""Searches what agents have written for the bytes of a secret."""

import gzip
import os
from pathlib import Path


def files_with(directory, *secrets):
    """The regular files below a directory that contain one of the texts."""
    paths = (Path(folder, name) for folder, _, names in os.walk(directory) for name in names)
    return [path for path in paths if _has(path, [secret.encode() for secret in secrets])]


def _has(path, secrets):
    try:
        data = path.read_bytes() if path.is_file() and not path.is_symlink() else b""
    except FileNotFoundError:
        # a running agent has removed it meanwhile
        return False
    if path.suffix == ".snap" and data.startswith(b"\x1f\x8b"):
        data = gzip.decompress(data)
    return any(secret in data for secret in secrets)
