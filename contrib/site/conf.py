"""Sphinx's settings for `make site`. The theme has no web fonts, and the search runs in the browser."""

from encamp import __version__

project = "encamp"
release = __version__
extensions = ["myst_parser"]

myst_heading_anchors = 6
# otherwise `--` in an option would become a dash
smartquotes = False
highlight_language = "none"
# examples are abridged with `...`, and Pygments does not know `dotenv`
suppress_warnings = ["misc.highlighting_failure"]

html_theme = "furo"
html_title = f"encamp {__version__}"
html_copy_source = False
html_show_copyright = False
html_use_index = False
