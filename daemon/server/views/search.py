"""Searches the rows of a view. Pure."""

from __future__ import annotations

from collections.abc import Callable, Sequence


def matcher(search: str) -> Callable[[Sequence[object]], bool]:
    """Whether the text is found in a row, as a regular expression if it is one."""
    if search.isascii() and search.replace("-", "").isalnum():
        # the usual search, which is much faster without a regular expression
        word = search.lower()
        return lambda row: any(isinstance(cell, str) and word in cell.lower() for cell in row)
    import re2

    options = re2.Options()
    options.case_sensitive = False
    options.log_errors = False
    try:
        pattern = re2.compile(search, options)
    except re2.error:
        pattern = re2.compile(re2.escape(search), options)

    def matches(row: Sequence[object]) -> bool:
        return any(isinstance(cell, str) and pattern.search(cell) is not None for cell in row)

    return matches
