"""A decorator for commands that connect to the agent."""

from __future__ import annotations

import functools
from collections.abc import Callable
from typing import Any, Concatenate, ParamSpec, TypeVar

import click

from daemon.cli import connect
from daemon.cli.framework import settings_of
from daemon.cli.session import Session
from daemon.model.errors import NotFound, PermissionDenied

P = ParamSpec("P")
R = TypeVar("R")


def with_session(function: Callable[Concatenate[Session, P], R]) -> Callable[P, R]:
    """Open a session for the time of the command, and pass it as the first argument."""

    @functools.wraps(function)
    def wrapper(*args: Any, **settings: Any) -> R:
        ctx = click.get_current_context()
        with connect.session(settings_of(ctx)) as session:
            try:
                return function(session, *args, **settings)
            except (NotFound, PermissionDenied) as error:
                from daemon.cli import elsewhere

                if hint := elsewhere.hint(session, ctx, error):
                    raise type(error)(f"{error.message}\n{hint}", **error.details) from None
                raise

    return wrapper
