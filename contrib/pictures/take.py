"""`make pictures`: the pictures of the terminal UI in the manual, from an invented cluster."""

from __future__ import annotations

import asyncio
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from contrib.pictures.stage import StageTui  # noqa: E402

SIZE = (100, 26)
PICTURES = {"overview": (), "job": ("2", "j", "enter", "tab"), "topology": ("5", "j", "right", "right")}


async def take(name: str, keys: tuple[str, ...]) -> None:
    """Press the keys, and keep what is to be seen."""
    app = StageTui(nodes=1000 if name == "topology" else 40)
    async with app.run_test(size=SIZE) as pilot:
        for key in ("", *keys):
            if key:
                await pilot.press(key)
            await pilot.pause(0.3)
        picture = app.export_screenshot(title="encamp tui")
    # the same picture gets the same names of styles each time
    for number, each in enumerate(dict.fromkeys(re.findall(r"terminal-\d+", picture))):
        picture = picture.replace(each, f"terminal-{name}-{number}")
    path = ROOT / "docs" / "images" / f"tui-{name}.svg"
    path.write_text(f"{picture.strip()}\n")
    print(path.relative_to(ROOT))


async def main() -> None:
    """All of them."""
    for name, keys in PICTURES.items():
        await take(name, keys)


if __name__ == "__main__":
    asyncio.run(main())
