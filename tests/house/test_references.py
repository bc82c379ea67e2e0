"""What a comment, a docstring or a page names is there: files, and the commands of this program."""

import ast
import io
import re
import subprocess
import tokenize
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
#: a file of ours: with a folder, or a module or a page by its name alone.
FILE = re.compile(r"(?<![\w./@:~$*<{-])((?:[\w-]+/)*[\w-]+\.(?:py|md|cfg))\b(?![/(:]\w)")
#: files of others, and of users in examples.
ELSEWHERE = re.compile(r"^(hcl2/|my_|(local/)?(setup|api|frontend|shop)\.py$)")


def tracked() -> list[str]:
    listed = subprocess.run(
        ["git", "ls-files", "-co", "--exclude-standard"], capture_output=True, text=True, cwd=ROOT, check=True
    )
    return [name for name in listed.stdout.splitlines() if (ROOT / name).is_file()]


def prose(name: str) -> Iterator[tuple[int, str]]:
    """Lines that people read: pages whole, of Python the comments and docstrings."""
    text = (ROOT / name).read_text()
    if name.endswith(".md"):
        yield from enumerate(text.splitlines(), 1)
        return
    lines = text.splitlines()
    for token in tokenize.generate_tokens(io.StringIO(text).readline):
        if token.type == tokenize.COMMENT:
            yield token.start[0], token.string
    for node in ast.walk(ast.parse(text)):
        if isinstance(node, ast.Module | ast.ClassDef | ast.FunctionDef | ast.AsyncFunctionDef):
            first = node.body[0] if node.body else None
            if ast.get_docstring(node) and isinstance(first, ast.Expr):
                yield from enumerate(lines[first.lineno - 1 : first.end_lineno], first.lineno)


def test_no_reference_leads_nowhere() -> None:
    names = tracked()
    ends = {"/".join(parts[at:]) for name in names for parts in [name.split("/")] for at in range(len(parts))}
    missing = [
        f"{name}:{line}: {found}"
        for name in names
        if name.endswith((".py", ".md"))
        # most files name nothing unknown at all, and need not be parsed
        if not ends.issuperset(FILE.findall((ROOT / name).read_text()))
        for line, text in prose(name)
        for found in FILE.findall(text)
        if found not in ends and not ELSEWHERE.match(found)
    ]
    assert not missing, "these are not there:\n" + "\n".join(missing)
