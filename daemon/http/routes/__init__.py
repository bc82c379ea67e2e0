"""The routes of the API, one module for each subject."""

from importlib import import_module
from pkgutil import iter_modules

from daemon.api.catalog import OPERATIONS
from daemon.http.route import ROUTES, Route, serve


def all_routes() -> list[Route]:
    """The routes that the modules of this package declare, and a plain one for each other operation with a route."""
    for module in iter_modules(__path__):
        import_module(f"{__name__}.{module.name}")
    served = {each.operation.name for each in ROUTES if each.operation is not None}
    for name, operation in OPERATIONS.items():
        if operation.http and name not in served:
            serve(operation, summary=(operation.response.__doc__ or "").partition("\n")[0])
    return ROUTES
