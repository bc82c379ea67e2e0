"""The shapes of search results. Pure."""

from daemon.api.search import Match
from daemon.nomad_json.shapes import shape

shape(Match, omit_empty=True)
