"""`make pictures`: the pictures of the terminal UI in the manual, from an invented cluster."""

import asyncio
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT))

from contrib.pictures.application import PROJECT  # noqa: E402
from contrib.pictures.stage import StageTui  # noqa: E402

SIZE = (120, 40)
#: name -> the number of nodes, and the keys.
PICTURES = {
    "overview": (40, ()),
    "application": (40, ("2", "enter", "j", "j")),
    "allocations": (40, ("3", "u", "j")),
    "topology": (2, ("5", "right", "right")),
    "heat-map": (10_000, ("5", "j", "right", "right")),
}
#: measurements before the picture, so that the trends have a history.
ROUNDS = 60


async def take(name: str, nodes: int, keys: tuple[str, ...]) -> None:
    """Press the keys, and keep what is to be seen."""
    app = StageTui(nodes=nodes)
    answers = app.meter.runner.answers  # type: ignore[attr-defined]
    answers.varies = True
    if name == "application":
        app.runner.job = PROJECT
    async with app.run_test(size=(100, 24) if name == "application" else SIZE) as pilot:
        for key in ("", *keys):
            if key:
                await pilot.press(key)
            await pilot.pause(0.4)
        assert app.page is not None
        app.is_paused = True
        app.meter.forget()
        answers.measured.clear()
        for _ in range(ROUNDS):
            await app.meter.measure(app.page.measured, again=True)
        app.page.show_usage()
        await pilot.pause(0.3)
        app.is_paused = False
        app.page.draw()
        picture = app.export_screenshot(title="encamp tui")
    # Rich's pictures would load their font from another host
    picture = re.sub(r" *@font-face \{.*?\}\n", "", picture, flags=re.DOTALL)
    # the same picture gets the same names of styles each time
    for number, each in enumerate(dict.fromkeys(re.findall(r"terminal-\d+", picture))):
        picture = picture.replace(each, f"terminal-{name}-{number}")
    path = ROOT / "docs" / "images" / f"tui-{name}.svg"
    path.write_text(f"{picture.strip()}\n")
    print(path.relative_to(ROOT))


async def main() -> None:
    """All of them."""
    for name, (nodes, keys) in PICTURES.items():
        await take(name, nodes, keys)


if __name__ == "__main__":
    asyncio.run(main())
