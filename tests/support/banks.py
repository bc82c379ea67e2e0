"""Banks of seeds and examples: `make test` runs a part of each, `make long` all of it."""

from __future__ import annotations

import pytest
from hypothesis import settings


def bank(quick, rest):
    """Parameters of a test; a tuple is the values of several arguments."""
    rows = [each if isinstance(each, tuple) else (each,) for each in rest]
    return [*quick, *(pytest.param(*row, marks=pytest.mark.long) for row in rows)]


def examples(quick, full):
    """`max_examples` of an expensive property test. `make long` is the run that draws new examples."""
    return quick if settings().derandomize else full
