"""Folders on a user's machine: how files become text, which are uploaded, how, and how results arrive.

It needs only the standard library, and imports nothing else of encamp, because the Python client ships the same files.
"""


class FolderError(Exception):
    """A folder cannot be uploaded, or a result cannot be written. The message says why."""
