"""Banks of seeds and examples: `make test` runs a sample of each, `make test-system` more, `make long` all of it.

Each of these targets has its own profile of Hypothesis: "sample", "same" and "new".
"""

from collections.abc import Iterable
from typing import Any

import pytest
from hypothesis import settings


def is_sample() -> bool:
    """Whether this is a run of `make test`."""
    return settings.get_current_profile_name() == "sample"


def bank(quick: Iterable[Any], rest: Iterable[Any]) -> list[Any]:
    """Parameters of a test, with `rest` for `make long`. A tuple is the values of several arguments."""
    quick = list(quick)
    if quick and is_sample():
        # each worker would collect thousands of tests only to deselect them
        return quick
    return [*quick, *_marked(rest, pytest.mark.long)]


def sample(quick: Iterable[Any], rest: Iterable[Any]) -> list[Any]:
    """Parameters of a test, with `rest` for `make test-system`. The result can be the `quick` part of a bank."""
    return [*quick, *_marked(rest, pytest.mark.thorough)]


def examples(usual: int, full: int | None = None) -> int:
    """`max_examples` of a property test: `full` in `make long`, and a fifth of `usual` in `make test`."""
    if is_sample():
        return max(2, usual // 5)
    if settings.get_current_profile_name() == "new" and full is not None:
        return full
    return usual


def _marked(values: Iterable[Any], mark: pytest.MarkDecorator) -> list[Any]:
    rows = [each if isinstance(each, tuple) else (each,) for each in values]
    return [pytest.param(*row, marks=mark) for row in rows]
