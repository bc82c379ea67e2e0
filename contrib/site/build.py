"""`make site`: builds the manual as a website. Argument: OUT.

Theory: Sphinx builds a copy of the pages, to which the navigation is added. Its parser MyST reads CommonMark, so a page
looks as it does in a repository's browser. Every warning is an error: a broken link or anchor, a missing picture, and a
page that the index does not list.
"""

import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from contrib.site.navigation import Group, Page, sections

ROOT = Path(__file__).resolve().parents[2]
#: pages outside docs/. On the site, they are beside its index.
_TOP_PAGES = ("ARCHITECTURE.md", "CHANGELOG.md", "CONTRIBUTING.md", "SECURITY.md")
#: Sphinx writes it into each site.
_MARK = "searchindex.js"


def _toctree(entries: Iterable[str], *options: str) -> str:
    return "\n".join(["", "```{toctree}", ":maxdepth: 1", *options, "", *entries, "```", ""])


def _write_contents(path: Path, title: str, pages: Iterable[str]) -> None:
    path.write_text(f"# {title}\n{_toctree(pages)}")


def _add_entry(source: Path, entry: Page | Group) -> str:
    """Write the table of contents of a group or folder, and return the line for the navigation."""
    if isinstance(entry, Group):
        path = f"contents-{re.sub('[^a-z]+', '-', entry.title.lower())}.md"
        _write_contents(source / path, entry.title, entry.paths)
    else:
        path = entry.path
        if path.endswith("/index.md"):
            pages = sorted(page.name for page in (source / path).parent.glob("*.md"))
            _write_contents(source / path, entry.title, pages)
    return f"{entry.title} <{path}>"


def _at_top(text: str) -> str:
    """The page with links that work at the top of the site, where a folder is shown by its table of contents."""
    text = re.sub(r"\]\((docs/|\.\./)", "](", text)
    text = text.replace("](README.md", "](index.md")
    return re.sub(r"(\]\([\w/]+/)\)", r"\1index.md)", text)


def _copy_pages(checkout: Path, source: Path) -> None:
    shutil.copytree(checkout / "docs", source, ignore=shutil.ignore_patterns("README.md"))
    for name in _TOP_PAGES:
        (source / name).write_text(_at_top((checkout / name).read_text()))
    index = _at_top((checkout / "docs/README.md").read_text())
    navigation = [
        _toctree([_add_entry(source, entry) for entry in entries], ":hidden:", f":caption: {title}")
        for title, entries in sections(index)
    ]
    (source / "index.md").write_text(index + "".join(navigation))


def build(checkout: Path, out: Path) -> None:
    """Replace the site in `out`. Raises: SystemExit."""
    if out.exists() and any(out.iterdir()) and not (out / _MARK).exists():
        raise SystemExit(
            f"{out} has files that are not a site; choose another folder with `make site OUT=DIR`"
        )
    with tempfile.TemporaryDirectory() as work:
        source, site = Path(work, "docs"), Path(work, "site")
        _copy_pages(checkout, source)
        options = ["--quiet", "--fail-on-warning", "--jobs=auto", f"--doctree-dir={work}/doctrees"]
        command = [sys.executable, "-m", "sphinx", *options, f"--conf-dir={Path(__file__).parent}"]
        done = subprocess.run([*command, source, site], capture_output=True, text=True, timeout=900)
        if done.returncode:
            problems = (done.stdout + done.stderr).replace(f"{work}/", "")
            raise SystemExit(f"{problems}The site was not built.")
        shutil.rmtree(out, ignore_errors=True)
        shutil.copytree(site, out)


if __name__ == "__main__":
    build(ROOT, Path(sys.argv[1]))
    print(f"The site is in {sys.argv[1]}. To read it: python3 -m http.server -b 127.0.0.1 -d {sys.argv[1]}")
