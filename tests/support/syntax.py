"""Resolves the names in a syntax tree, so that a rule of the house holds however a module was imported."""

import ast


def imported_names(tree: ast.AST) -> dict[str, str]:
    """Local name -> full name, for all imports of a module."""
    names = {}
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            for each in node.names:
                top = each.name.partition(".")[0]
                names[each.asname or top] = each.name if each.asname else top
        elif isinstance(node, ast.ImportFrom):
            names |= {each.asname or each.name: f"{node.module}.{each.name}" for each in node.names}
    return names


def full_name(node: ast.AST, names: dict[str, str]) -> str:
    """Such as `time.sleep`; "" for what was not imported."""
    if isinstance(node, ast.Attribute) and (owner := full_name(node.value, names)):
        return f"{owner}.{node.attr}"
    return names.get(node.id, "") if isinstance(node, ast.Name) else ""
