"""What encamp offers to drivers and programs, as data: modules, their public names, and how these are called.

`python tests/released/names.py` prints it for the version on the PYTHONPATH. names.json is that of 0.6,
without the members that no manual has shown and that have gone since.
"""

import importlib
import inspect
import json
import sys
from annotationlib import Format
from typing import Any

#: the modules that the manuals import, and what they show of each; None: its `__all__`.
MODULES = {"encamp": None, "encamp_client": None, "gossip": None, "gossip.memory.world": ["World"]}
#: parameters: name, kind, whether it may be left out.
Call = list[tuple[str, str, bool]]


def call_of(found: Any) -> Call | None:
    """How it is called; None where it is not, or where nobody can tell."""
    try:
        parameters = inspect.signature(found, annotation_format=Format.STRING).parameters.values()
    except NameError, TypeError, ValueError:
        return None
    return [(each.name, each.kind.name, each.default is not each.empty) for each in parameters]


def offered(module: str) -> dict[str, Any]:
    """The public names of a module: for classes with their members."""
    found = {}
    loaded = importlib.import_module(module)
    for name in MODULES[module] or loaded.__all__:
        value = getattr(loaded, name)
        members = {}
        if inspect.isclass(value):
            members = {
                each: call_of(getattr(value, each)) for each in sorted(dir(value)) if not each.startswith("_")
            }
        found[name] = {"call": call_of(value), "members": members}
    return found


if __name__ == "__main__":
    lines = (f"{json.dumps(module)}: {json.dumps(offered(module), sort_keys=True)}" for module in MODULES)
    sys.stdout.write("{" + ",\n".join(lines) + "}\n")
