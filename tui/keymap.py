"""The user's own keys: a TOML file with lines like `action = "key"`."""

from __future__ import annotations

import os
import tomllib
from pathlib import Path

from daemon.model.text import NotText, read_text
from tui.actions import ACTIONS


def read_keys() -> tuple[dict[str, str], str]:
    """The keys by the ids of their actions, and what is wrong with the file; "" for nothing."""
    home = os.environ.get("XDG_CONFIG_HOME") or str(Path.home() / ".config")
    path = Path(home, "encamp", "keys.toml")
    try:
        keys = tomllib.loads(read_text(path.read_bytes()).replace("\u00a0", " "))
    except FileNotFoundError:
        return {}, ""
    except (OSError, NotText, tomllib.TOMLDecodeError) as error:
        return {}, f"{path} cannot be used: {error}"
    known = {action.id for action in ACTIONS}
    unknown = [name for name in keys if name not in known]
    problem = f"{path}: there is no action {unknown[0]!r}; `?` lists them" if unknown else ""
    return {name: str(key) for name, key in keys.items() if name in known}, problem
