"""The cron specs of version 0.1, which read the first of six fields as the second. Pure."""

from collections.abc import Callable


def current_spec(spec: str, problem_of: Callable[[str], str]) -> str:
    """A stored spec as it is written now. One such as `0 30 2 * * *`, which has no other reading, gets a year."""
    with_year = f"{spec} *"
    is_old = len(spec.split()) == 6 and problem_of(spec) and not problem_of(with_year)
    return with_year if is_old else spec
