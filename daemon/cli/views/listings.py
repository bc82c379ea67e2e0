"""All listings; each has a page in the terminal UI. A command imports only its own, so that it starts sooner. Pure."""

from typing import Any

from daemon.api.resources import PLAIN_RESOURCES
from daemon.cli.views.alerts import ALERTS, NOTIFIERS
from daemon.cli.views.ingress import ROUTES
from daemon.cli.views.join_tokens import JOIN_TOKENS
from daemon.cli.views.listing import Listing, listing_of

LISTINGS: tuple[Listing[Any], ...] = (
    ROUTES,
    ALERTS,
    NOTIFIERS,
    JOIN_TOKENS,
    *map(listing_of, PLAIN_RESOURCES),
)
