"""Memory on the command line: `2000`, `512M` or `2G`."""

import re
from typing import Any

import click

_SIZE = re.compile(r"([0-9]{1,7}(?:\.[0-9]+)?)(?:([MG])i?B?)?", re.IGNORECASE)
_LEAST_MB = 10


class _Megabytes(click.ParamType[int]):
    name = "size"

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> int:
        match = _SIZE.fullmatch(str(value))
        factor = 1024 if match and match[2] in ("G", "g") else 1
        size_mb = int(float(match[1]) * factor) if match else 0
        if size_mb < _LEAST_MB:
            self.fail(
                f"{value!r} is not a size of at least {_LEAST_MB} MB; write it as 2000 or 2G", param, ctx
            )
        return size_mb


MEGABYTES = _Megabytes()
