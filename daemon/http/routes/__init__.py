"""The routes of the API, one module for each subject."""

from __future__ import annotations

from importlib import import_module
from pkgutil import iter_modules

from daemon.http.route import ROUTES, Route


def all_routes() -> list[Route]:
    """The routes that the modules of this package declare."""
    for module in iter_modules(__path__):
        import_module(f"{__name__}.{module.name}")
    return ROUTES
