"""Completes the commands that messages suggest, so that they work when they are pasted. Pure.

Theory: a message writes a command in backticks, as `encamp job why web`, and need not know who reads it. Whoever shows
the message knows the namespace and the cluster that it is about, and adds those options here.
"""

import re
import shlex
from collections.abc import Mapping

#: the commands of the top level that work in a namespace: those with commands below them, and the others.
NAMESPACED_GROUPS = (
    "job", "alloc", "deployment", "eval", "image", "var", "env", "volume", "service", "intention", "registry", "vault",
    "batch", "maintenance", "db",
)  # fmt: skip
NAMESPACED_COMMANDS = (
    "deploy",
    "rollback",
    "releases",
    "lock",
    "unlock",
    "logs",
    "exec",
    "once",
    "forward",
    "cp",
)
#: these ask the same cluster, but need no namespace. The rest run elsewhere, as `cluster join` does, or need no agent.
_CLUSTER_GROUPS = ("node", "route", "ingress", "alerts", "notifier", "namespace", "quota")

_GROUPS = "|".join((*NAMESPACED_GROUPS, *_CLUSTER_GROUPS))
_COMMANDS = "|".join(NAMESPACED_COMMANDS)
_SUGGESTION = rf"`encamp (?P<path>(?:{_GROUPS})(?: [a-z][a-z-]*)?|{_COMMANDS})(?P<rest>(?: [^`\n]*)?)`"


def is_namespaced(command: str) -> bool:
    """Whether a command of the top level works in a namespace."""
    return command in NAMESPACED_GROUPS or command in NAMESPACED_COMMANDS


def with_options(text: str, options: Mapping[str, str]) -> str:
    """The text, with these global options in each suggested command that lacks them. Names have no dash."""
    if not options or "`encamp " not in text:
        return text

    def completed(suggestion: re.Match[str]) -> str:
        path, rest = suggestion["path"], suggestion["rest"]
        words = []
        for name, value in options.items():
            applies = name != "namespace" or is_namespaced(path.partition(" ")[0])
            if applies and f"-{name}" not in rest.split():
                words += [f"-{name}", shlex.quote(value)]
        return f"`{' '.join(['encamp', path, *words])}{rest}`"

    return re.sub(_SUGGESTION, completed, text)


def in_namespace(text: str, namespace: str) -> str:
    """`with_options` for a text that may be read among those of other namespaces."""
    return text if namespace in ("", "default") else with_options(text, {"namespace": namespace})
