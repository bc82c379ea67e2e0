"""What the `${...}` target of a constraint is on one node. Pure, and without NumPy, because commands use it too."""

from daemon.model.node import Node
from daemon.model.policies import NODE_TARGETS

NODE_COLUMNS = dict(
    zip(NODE_TARGETS, ("node_id", "node_name", "datacenter", "node_class", "pool"), strict=True)
)


def key_of(target: str) -> str | None:
    """The text between `${` and `}`; None for a literal."""
    if target.startswith("${") and target.endswith("}"):
        return target[2:-1]
    return None


def value_on(node: Node, target: str) -> str | None:
    """What a target or a literal is on one node; None: absent."""
    key = key_of(target)
    if key is None:
        return target
    own = (node.id, node.name, node.datacenter, node.node_class, node.node_pool)
    kind, _, name = key.partition(".")
    if kind in ("attr", "meta"):
        return (node.attributes if kind == "attr" else node.meta).get(name)
    return dict(zip(NODE_COLUMNS, own, strict=True)).get(key)
