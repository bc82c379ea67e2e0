"""What the agent is doing: the stacks of all its threads and asyncio tasks, as text."""

import asyncio
import io
import sys
import threading
import traceback


def stacks() -> str:
    """The text. Call it on the event loop; other loops are shown as threads only."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    lines = []
    for ident, frame in sys._current_frames().items():
        lines.append(
            f"== thread {names.get(ident, 'of a library')}\n{''.join(traceback.format_stack(frame))}"
        )
    for task in sorted(asyncio.all_tasks(), key=lambda task: task.get_name()):
        text = io.StringIO()
        task.print_stack(file=text)
        lines.append(f"== task {task.get_name()}\n{text.getvalue()}")
    return "\n".join(lines)
