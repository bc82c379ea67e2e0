"""Copies the Python packages that an operator has added, such as drivers, to a new version. Needs no network."""

import os
import re
import shutil
import sys
from collections.abc import Collection, Iterator, Mapping
from importlib.metadata import Distribution, PathDistribution
from pathlib import Path

from daemon.cli.installer.rules import foreign_module
from plugins import packages as plugin_packages
from plugins.damage import damage, wrong_libraries

_SITE = "lib/python3.*/site-packages"


def installed(home: Path) -> dict[str, Distribution]:
    """The packages of a Python environment, by their normalized names."""
    found = (PathDistribution(path.parent) for path in sorted(home.glob(f"{_SITE}/*.dist-info/METADATA")))
    return {_normalized(each.name): each for each in found}


def _normalized(name: str) -> str:
    return re.sub(r"[-_.]+", "-", name).lower()


def plugins(home: Path) -> set[str]:
    """The names of an environment's third-party plugins."""
    others = (package for name, package in installed(home).items() if name != "encamp")
    names = {point.name for each in others for point in each.entry_points.select(group="encamp.plugins")}
    return names.union(*(manifest.points for manifest in plugin_packages.installed(home).values()))


def _carry_plugin_folders(old: Path, new: Path) -> Iterator[str]:
    root = plugin_packages.root_of(new)
    present = plugin_packages.installed(new)
    for folder, manifest in plugin_packages.installed(old).items():
        target = root / folder.name
        theirs, ours = folder / plugin_packages.MANIFEST, target / plugin_packages.MANIFEST
        is_up_to_date = ours.exists() and ours.stat().st_mtime_ns >= theirs.stat().st_mtime_ns
        is_other_build = present.get(target) == manifest and _foreign_module_in(folder)
        if is_up_to_date or is_other_build:
            yield f"Kept {folder.name}, which {new} already has"
            continue
        partial = root / ".work"
        shutil.rmtree(partial, ignore_errors=True)
        shutil.copytree(folder, partial, symlinks=True)
        shutil.rmtree(target, ignore_errors=True)
        partial.rename(target)
        yield f"Carried over {folder.name} {manifest.version}"


def _foreign_module_in(folder: Path) -> str | None:
    files = sorted(str(path.relative_to(folder)) for path in folder.rglob("*.so"))
    return foreign_module(files, sys.implementation.cache_tag)


def incomplete_plugins(old: Path, new: Path, bundled: Collection[str]) -> dict[str, str]:
    """The plugins that lack a library in `new`, with the reasons. They may load, and fail only when they import it."""
    reasons = {}
    added = {name: package for name, package in installed(old).items() if name not in bundled}
    left_behind = added.keys() - installed(new).keys()
    for name, package in added.items():
        for point in package.entry_points.select(group="encamp.plugins"):
            if missing := _needed_by(name, added) & left_behind:
                reasons[point.name] = f"its library {min(missing)} was not carried over"
    # a folder takes the place of a package of pip
    for folder, manifest in plugin_packages.installed(new).items():
        module = _foreign_module_in(folder)
        for name in manifest.points:
            reasons[name] = f"{module} is compiled for another Python" if module else ""
    return {name: reason for name, reason in reasons.items() if reason}


def _needed_by(name: str, among: Mapping[str, Distribution]) -> set[str]:
    """A package, and all that it requires, directly or not, with any extra."""
    needed, waiting = set(), [name]
    while waiting:
        if (each := waiting.pop()) in among and each not in needed:
            needed.add(each)
            waiting += [_normalized(re.split(r"[^\w.-]", line)[0]) for line in among[each].requires or ()]
    return needed


def _use_python(script: Path, old: Path, new: Path) -> None:
    own = re.escape(bytes(old)) + rb"/bin/python\S*"
    script.write_bytes(re.sub(rb"\A#!" + own, b"#!%b/bin/python" % bytes(new), script.read_bytes()))


def carry_over(old: Path, new: Path, bundled: Collection[str]) -> Iterator[str]:
    """Copy what `new` lacks, except what is `bundled` with either. Yields a message for each package."""
    yield from _carry_plugin_folders(old, new)
    present = installed(new)
    for name, package in installed(old).items():
        if name in bundled:
            continue
        if name in present and _installed_ns(present[name]) >= _installed_ns(package):
            # from an earlier run, or installed by the operator because the old one does not work here
            yield f"Kept {name} {present[name].version}, which {new} already has"
            continue
        files = [str(each) for each in package.files or () if "__pycache__" not in each.parts]
        if files and not foreign_module(files, sys.implementation.cache_tag):
            if name in present:
                _remove(present[name], new)
            _copy(package, files, old, new)
            yield f"Carried over {name} {package.version}"
        else:
            why = "it is compiled for another Python" if files else "it has no list of its files"
            yield f"Did not carry over {name} {package.version}: {why}"
    yield from _unmet_requirements(new)


def _unmet_requirements(home: Path) -> Iterator[str]:
    """pip may have downgraded encamp's libraries for a plugin; the new version has its own again."""
    for name, package in installed(home).items():
        if name != "encamp" and package.entry_points.select(group="encamp.plugins"):
            site = next(home.glob(_SITE))
            if unmet := list(wrong_libraries(site, package.read_text("METADATA") or "")):
                yield f"Warning: for {name}, {'; '.join(unmet)}. `encamp plugin install` gives it its own libraries"


def repair(intact: Path, home: Path) -> Iterator[str]:
    """Undo what pip has done to encamp for another package. `intact`: the same build. Yields messages."""
    site = next(home.glob(_SITE), None)
    if site is None or not (problem := damage(site)):
        return
    present = installed(home)
    for name, package in installed(intact).items():
        files = [str(each) for each in package.files or () if "__pycache__" not in each.parts]
        if name == "encamp":
            for file in (file for file in files if file.endswith(".py") and file.count("/") == 1):
                shutil.copy2(str(package.locate_file(file)), site / file)
        elif name in present and present[name].version != package.version:
            _remove(present[name], home)
            _copy(package, files, intact, home)
    yield f"Repaired: {problem}. Restart the agent"


def _installed_ns(package: Distribution) -> int:
    """When the operator has installed it; copies keep that time."""
    paths = (each.locate() for each in package.files or () if each.match("*.dist-info/METADATA"))
    return max((os.stat(str(each)).st_mtime_ns for each in paths), default=0)


def _remove(package: Distribution, home: Path) -> None:
    paths = [Path(os.path.normpath(str(each.locate()))) for each in package.files or ()]
    for path in paths:
        if path.is_relative_to(home) and path.parent.suffix != ".dist-info":
            path.unlink(missing_ok=True)
    for info in {
        each.parent for each in paths if each.match("*.dist-info/METADATA") and each.is_relative_to(home)
    }:
        shutil.rmtree(info)


def _copy(package: Distribution, files: list[str], old: Path, new: Path) -> None:
    site = next(new.glob(_SITE))
    # a package counts as installed once it has its METADATA, so an interrupted copy is repeated
    for name in sorted(files, key=lambda name: name.endswith(".dist-info/METADATA")):
        source, target = Path(str(package.locate_file(name))), Path(os.path.normpath(site / name))
        if target.exists() or not target.is_relative_to(new):
            continue
        target.parent.mkdir(parents=True, exist_ok=True)
        partial = shutil.copyfile(source, target.with_name(f".{target.name}.new"))
        if target.parent == new / "bin":
            _use_python(partial, old, new)
        shutil.copystat(source, partial)
        # a server runs as its own user, whatever umask pip had
        partial.chmod(0o755 if source.stat().st_mode & 0o100 else 0o644)
        partial.replace(target)
