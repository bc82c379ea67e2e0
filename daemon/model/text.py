"""Decodes a file, and refuses one that is not text. Pure."""

from daemon.folders.text import NotText, read_text
from daemon.model.errors import InvalidInput


def text_of(name: str, data: bytes) -> str:
    """`name`: what the user calls the file. Raises: InvalidInput."""
    try:
        return read_text(data)
    except NotText as error:
        raise InvalidInput(f"{name} is not text: {error}") from None
