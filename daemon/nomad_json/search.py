"""The shapes of search results. Pure."""

from __future__ import annotations

from daemon.api.search import Match
from daemon.nomad_json.shapes import shape

shape(Match, omit_empty=True)
