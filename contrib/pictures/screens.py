"""`make screens`: every screen of the terminal UI and the web page as a PNG, to look at after a change.

The small cluster is real. The large one is the same after 10,000 invented nodes have joined it.
"""

import argparse
import asyncio
import tempfile
from itertools import groupby
from pathlib import Path

from PIL import Image, ImageDraw

from contrib.cluster.local import LocalCluster
from contrib.pictures import terminal, web
from contrib.pictures.large_cluster import grown
from contrib.pictures.small_cluster import Site, small_cluster
from tests.meta.bench.placing import free_ports
from tests.support.harness import wait_for

#: pixels of a contact sheet, and between its pictures.
_SHEET, _GAP = (2100, 2020), 18


def contact_sheets(directory: Path) -> None:
    """Put the pictures of each size or style side by side, in `sheets/`."""
    (directory / "sheets").mkdir(exist_ok=True)
    for style, found in groupby(sorted(directory.glob("*.png")), lambda path: path.name.partition("-")[0]):
        paths = list(found)
        width, height = (each + _GAP for each in Image.open(paths[0]).size)
        across = max(2, _SHEET[0] // width)
        count = across * (_SHEET[1] // height)
        for number, first in enumerate(range(0, len(paths), count), 1):
            part = paths[first : first + count]
            sheet = Image.new("RGB", (across * width, -(-len(part) // across) * height), "#666")
            for at, path in enumerate(part):
                x, y = at % across * width, at // across * height
                ImageDraw.Draw(sheet).text((x + 4, y + 3), path.stem, "white")
                sheet.paste(Image.open(path), (x, y + _GAP))
            sheet.save(directory / "sheets" / f"{style}-{number:02}.png", compress_level=1)


async def _both(site: Site, directory: Path, wanted: str) -> None:
    directory.mkdir(parents=True, exist_ok=True)
    await terminal.take(site, directory, wanted)
    await asyncio.to_thread(web.take, site, directory, wanted)
    contact_sheets(directory)


async def _small_and_large(site: Site, directory: Path, wanted: str) -> None:
    await _both(site, directory / "small", wanted)
    async with grown(site):
        await _both(site, directory / "large", wanted)


def _not_enabled(directory: Path) -> None:
    """The page of a cluster that has neither ACLs nor open access."""
    with tempfile.TemporaryDirectory() as top:
        cluster, (port,) = LocalCluster(Path(top), servers=1, nodes=0, subnet="127.0.78"), free_ports(1)
        cluster.write()
        with (cluster.servers["server1"].place / "agent.hcl").open("a") as config:
            config.write(f"ports {{ http = {port} }}\n")
        try:
            cluster.servers["server1"].start()
            url = wait_for("the server", lambda: cluster.run("ui", "-show-url").stdout.strip())
            web.take_page(url, directory, "not-enabled")
        finally:
            cluster.stop()


def main() -> None:
    """Start each cluster, take its pictures, clean up."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("-only", default="", metavar="REGEX", help="the names of the screens")
    options = parser.parse_args()
    small = options.directory / "small"
    small.mkdir(parents=True, exist_ok=True)
    with small_cluster() as site:
        _not_enabled(small)
        asyncio.run(_small_and_large(site, options.directory, options.only))
    print(f"the contact sheets are in {options.directory}/*/sheets")


if __name__ == "__main__":
    main()
