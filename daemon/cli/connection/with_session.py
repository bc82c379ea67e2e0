"""A decorator for commands that connect to the agent."""

import functools
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any, Concatenate

import click

from daemon.cli.connection import connect
from daemon.cli.connection.session import Session
from daemon.cli.framework import settings_of
from daemon.model.errors import NotFound, PermissionDenied
lazy from daemon.cli.lookup import elsewhere


def with_session[**P, R](function: Callable[Concatenate[Session, P], R]) -> Callable[P, R]:
    """Open a session for the time of the command, and pass it as the first argument."""

    @functools.wraps(function)
    def wrapper(*args: Any, **settings: Any) -> R:
        with connect.session(settings_of(click.get_current_context())) as session, namespace_hint(session):
            return function(session, *args, **settings)

    return wrapper


@contextmanager
def namespace_hint(session: Session, target: str = "") -> Iterator[None]:
    """Add to an error that another namespace has the command's object. `target`: a job within an argument."""
    try:
        yield
    except (NotFound, PermissionDenied) as error:
        if "has_hint" in error.details:
            raise
        if hint := elsewhere.hint(session, click.get_current_context(), error, target):
            raise type(error)(f"{error.message}\n{hint}", **error.details, has_hint=True) from None
        raise
