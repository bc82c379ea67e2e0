"""The list of what the self-contained file bundles, as a software bill of materials.

Source: CycloneDX 1.5, which vulnerability scanners read.
"""

import importlib.metadata
import json
import re
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple


class Component(NamedTuple):
    name: str
    version: str
    #: as the package states it; empty if it does not.
    license: str
    #: its package URL.
    purl: str


def of_conda(record: Mapping[str, Any]) -> Component:
    """`record`: the package's file in conda-meta."""
    name, version = record["name"], record["version"]
    purl = f"pkg:conda/{name}@{version}?build={record['build']}&channel=conda-forge&subdir={record['subdir']}"
    return Component(name, version, record["license"], purl)


def _license(metadata: importlib.metadata.PackageMetadata) -> str:
    if expression := metadata.get_all("License-Expression"):
        return str(expression[0])
    classifiers = metadata.get_all("Classifier") or []
    if names := [text.rpartition(" :: ")[2] for text in classifiers if text.startswith("License ::")]:
        return ", ".join(names)
    # some packages put the whole text here
    return str((metadata.get_all("License") or [""])[0]).partition("\n")[0]


def in_site_packages(folder: Path) -> list[Component]:
    """The Python packages that pip has installed there."""
    components = []
    for package in importlib.metadata.distributions(path=[str(folder)]):
        if (package.read_text("INSTALLER") or "").strip() == "pip":
            name = re.sub(r"[-_.]+", "-", package.name).lower()
            purl = f"pkg:pypi/{name}@{package.version}"
            components.append(Component(name, package.version, _license(package.metadata), purl))
    return components


def _entry(component: Component) -> dict[str, Any]:
    licenses = [{"license": {"name": component.license}}] if component.license else []
    return {
        "type": "library",
        "name": component.name,
        "version": component.version,
        "purl": component.purl,
        "licenses": licenses,
    }


def bill_of_materials(version: str, components: Iterable[Component]) -> str:
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": {"type": "application", "name": "encamp", "version": version}},
        "components": [_entry(component) for component in sorted(components) if component.name != "encamp"],
    }
    return json.dumps(document, indent=2) + "\n"
