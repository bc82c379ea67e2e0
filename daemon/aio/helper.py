"""Runs one of encamp's modules for a single request, which goes through a pipe because it contains secrets."""

import asyncio
import json
from contextlib import suppress
from typing import Any

from plugins.python_command import python_command


async def run_helper(module: str, request: dict[str, Any], deadline_s: int) -> bytes:
    """Its output. Its argument is the time after which it must end itself. Raises: OSError, with a message for
    users."""
    pipe, command = asyncio.subprocess.PIPE, python_command(module, str(2 * deadline_s))
    try:
        # a traceback could quote a secret
        process = await asyncio.create_subprocess_exec(
            *command, stdin=pipe, stdout=pipe, stderr=asyncio.subprocess.DEVNULL
        )
    except OSError as error:
        raise OSError(f"the helper process cannot be started: {error}") from None
    try:
        async with asyncio.timeout(deadline_s):
            output, _ = await process.communicate(json.dumps(request).encode())
    except TimeoutError:
        raise OSError(f"no response within {deadline_s} s") from None
    finally:
        if process.returncode is None:
            with suppress(ProcessLookupError):
                process.kill()
            await process.communicate()
    if process.returncode:
        raise OSError(
            output.decode(errors="replace")[:300]
            or f"the helper process exited with code {process.returncode}"
        )
    return output
