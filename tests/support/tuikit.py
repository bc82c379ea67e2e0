"""What is to be seen on a screen, as text."""

import asyncio
import re
from contextlib import asynccontextmanager, suppress
from unittest import mock

from textual._context import visible_screen_stack
from textual.events import Key
from textual.keys import _character_to_key
from textual.worker import WorkerCancelled

from contrib.pictures.stage import StageTui
from tui.dialogs import Confirm


def seen(app):
    """The lines of the terminal."""
    # the pages that show behind a dialog
    visible_screen_stack.set(app._background_screens)
    strips = app.screen._compositor.render_strips()
    return "\n".join("".join(segment.text for segment in strip).rstrip() for strip in strips)


class Hands:
    """Presses keys, and looks."""

    def __init__(self, app, pilot):
        self.app = app
        self._pilot = pilot

    async def press(self, *keys):
        for key in keys:
            await self._pilot.press(key)
            await self.settle()

    async def ask(self, key):
        """Press a key whose work waits for the answer to a question."""
        await self._pilot.press(key)
        async with asyncio.timeout(10):
            while not isinstance(self.app.screen, Confirm):
                await self._pilot.pause()

    async def answer(self, key, answer):
        await self.ask(key)
        await self.press(answer)

    async def type(self, text):
        for character in text:
            self.app.post_message(Key(_character_to_key(character), character))
        await self.settle()

    async def resize(self, columns, lines):
        await self._pilot.resize_terminal(columns, lines)
        await self.settle()

    async def settle(self):
        """Until all messages and workers are done."""
        await self._pilot.pause()
        # the worker of a page that is closed is cancelled, and one worker may start another
        while busy := [each for each in self.app.workers if not each.is_finished]:
            with suppress(WorkerCancelled):
                await busy[0].wait()
            await self._pilot.pause()
        await self._pilot.pause()

    @property
    def lines(self):
        """The lines without the borders of panels, and without the keys of the pages."""
        lines = seen(self.app).splitlines()
        del lines[1:2]
        return [re.sub(r"^(╭─|│) |[ ─]*[╮│]$", "", line) for line in lines if not line.startswith("╰")]


async def _wait_for_idle(min_sleep=0):
    """Textual's own function sleeps until the process uses little CPU, so virtual time would depend on the machine."""
    # sleep: virtual time, long enough for two frames
    await asyncio.sleep(0.04)


@asynccontextmanager
async def stage(size=(80, 24), **settings):
    """The UI on its stage, at work."""
    app = StageTui(**settings)
    with (
        # Textual's timers sleep on the loop, so they must read its clock too
        mock.patch("textual._time.get_time", asyncio.get_running_loop().time),
        mock.patch("textual.app.wait_for_idle", _wait_for_idle),
        mock.patch("textual.pilot.wait_for_idle", _wait_for_idle),
    ):
        async with app.run_test(size=size, notifications=True) as pilot:
            hands = Hands(app, pilot)
            await hands.settle()
            yield hands
