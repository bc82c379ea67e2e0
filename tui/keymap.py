"""The user's own keys: a TOML file with lines like `action = "key"`."""

import os
import tomllib
from pathlib import Path

from daemon.folders.text import NotText, read_text
from tui.actions import ACTIONS, name_of


def read_keys() -> tuple[dict[str, str], str]:
    """The keys by the ids of their actions, and what is wrong with the file; "" for nothing."""
    home = os.environ.get("XDG_CONFIG_HOME") or str(Path.home() / ".config")
    path = Path(home, "encamp", "keys.toml")
    try:
        given = tomllib.loads(read_text(path.read_bytes()).replace("\u00a0", " "))
    except FileNotFoundError:
        return {}, ""
    except (OSError, NotText, tomllib.TOMLDecodeError) as error:
        return {}, f"{path} cannot be used: {error}"
    known = {name: action.id for action in ACTIONS for name in (action.id, name_of(action))}
    keys, problems = {}, []
    for name, key in given.items():
        if name not in known:
            problems.append(f"there is no action {name!r}; `?` lists them")
        elif not isinstance(key, str) or not all(map(str.strip, key.split(","))):
            problems.append(f'{name} needs keys in quotes, such as "L" or "L,ctrl+l"')
        else:
            keys[known[name]] = ",".join(map(str.strip, key.split(",")))
    return keys, f"{path}: {problems[0]}" if problems else ""
