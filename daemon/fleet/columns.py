"""Columns of interned text: one attribute of all nodes as small integers. Pure.

Theory: code -1 means that the value is absent; `vocabulary[code]` is the text. A constraint with any operator is
evaluated once for each word of the vocabulary, and indexing turns the result into a mask over nodes. Words that no node
uses any more stay until the vocabulary is twice as long as the number of rows. Then the column is rebuilt.
"""

from functools import lru_cache
from typing import Any

import numpy as np
from numpy.typing import NDArray

Ints = NDArray[np.int64]
Codes = NDArray[np.int32]
Mask = NDArray[np.bool_]


def grown(array: NDArray[Any], length: int, fill: int | bool) -> NDArray[Any]:
    """A copy of `array` with a longer last axis; the new part is filled with `fill`."""
    shape = (*array.shape[:-1], length)
    out = np.full(shape, fill, dtype=array.dtype)
    out[..., : array.shape[-1]] = array
    return out


@lru_cache(maxsize=16)
def _starts(length: int) -> Ints:
    return np.arange(4, dtype=np.int64)[:, None] * length


def cells(rows: Ints, length: int) -> Ints:
    """Positions of these rows in a flat (4, `length`) table: `table.reshape(-1)[cells]` is (4, k).

    Cost: an addition to a few rows is five to ten times as fast as with `table[:, rows]`. The rows must be distinct.
    """
    found: Ints = _starts(length) + rows
    return found


@lru_cache(maxsize=1024)
def upright(figures: tuple[int, ...]) -> Ints:
    """Numbers as one read-only column, to combine with tables of shape (4, k)."""
    column: Ints = np.array(figures, dtype=np.int64)[:, None]
    column.flags.writeable = False
    return column


def true_rows(mask: Mask) -> Ints:
    """Equivalent to np.flatnonzero, at a quarter of its cost for a few thousand rows."""
    found: Ints = mask.nonzero()[0]
    return found


class Column:
    """Codes and vocabulary of one key. `version` increases with every change, for caches of masks."""

    __slots__ = ("_codes_of", "codes", "version", "vocabulary")

    def __init__(self, length: int) -> None:
        self.codes: Codes = np.full(length, -1, dtype=np.int32)
        self.vocabulary: list[str] = []
        self.version = 0
        self._codes_of: dict[str, int] = {}

    def set(self, row: int, value: str | None) -> None:
        """Set the value of a row; None removes it."""
        if value is None:
            code = -1
        else:
            code = self._codes_of.get(value, -1)
            if code < 0:
                if len(self.vocabulary) > 2 * len(self.codes) + 64:
                    self._rebuild()
                code = self._codes_of[value] = len(self.vocabulary)
                self.vocabulary.append(value)
        if self.codes[row] != code:
            self.codes[row] = code
            self.version += 1

    def get(self, row: int) -> str | None:
        """The value of a row; None when absent."""
        code = int(self.codes[row])
        return None if code < 0 else self.vocabulary[code]

    def code(self, value: str) -> int:
        """The code of a word; -2, which no row has, for an unknown word."""
        return self._codes_of.get(value, -2)

    def grow(self, length: int) -> None:
        """Extend the column to `length` rows."""
        self.codes = grown(self.codes, length, -1)
        self.version += 1

    def _rebuild(self) -> None:
        words = self.vocabulary
        self.vocabulary, self._codes_of = [], {}
        for row, code in enumerate(self.codes.tolist()):
            if code < 0:
                continue
            word = words[code]
            fresh = self._codes_of.get(word, -1)
            if fresh < 0:
                fresh = self._codes_of[word] = len(self.vocabulary)
                self.vocabulary.append(word)
            self.codes[row] = fresh
        self.version += 1
