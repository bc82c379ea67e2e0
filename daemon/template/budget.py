"""How much one render may handle, so that no template takes the time or the memory of its caller.

Theory: counting steps is not enough, because one step may copy a large text, and a list may hold another one twice,
again and again. So what goes into a function and what comes out of it is weighed as if it were written out.
"""

from collections.abc import Sequence
from functools import cache
from typing import Any

from daemon.template.faults import TemplateFault
from daemon.template.values import Object

#: characters of one value, and of the output.
TEXT_MAX = 16 * 1024 * 1024
#: what an item of a list or map weighs, in characters.
ITEM = 32
_TOTAL_MAX = 8 * TEXT_MAX
#: how much slower than others a function is for each character. Those with 0 only hand on what exists already.
_FACTORS = {
    **dict.fromkeys(("index", "len", "not", "sprig_get", "sprig_hasKey", "sprig_set"), 0),
    "toYAML": 64,
}
#: the same for its arguments alone.
_INPUT_FACTORS = {"parseYAML": 256}
#: what a call costs whatever its size, by the start of the function's name: these are slow by design.
_CALL_COSTS = {
    ("sprig_bcrypt", "sprig_htpasswd"): 1 << 20,
    ("sprig_gen", "sprig_buildCustomCert", "sprig_derivePassword"): 8 << 20,
}


def bounded(length: int) -> None:
    """Raises: TemplateFault, when a text would be too long."""
    if length > TEXT_MAX:
        raise TemplateFault("too-large", f"a text of {length:,} characters is too long")


def weight(value: Any) -> int:
    """About how many characters a value has when it is written out. Raises: TemplateFault, when these are too many."""
    found, left = 0, [value]
    while left:
        each = left.pop()
        if isinstance(each, str):
            found += len(each)
        elif isinstance(each, Object):
            # its fields come from the data, so a template cannot make them grow
            found += 2 * ITEM + len(each.text or "")
        elif isinstance(each, list | dict):
            found += ITEM * len(each)
            left += each
            if isinstance(each, dict):
                left += each.values()
        if found > TEXT_MAX:
            raise TemplateFault("too-large", f"a value is larger than {TEXT_MAX >> 20} MiB")
    return found


class Budget:
    """Of one render."""

    def __init__(self) -> None:
        self._left = _TOTAL_MAX

    def spend(self, characters: int) -> None:
        """Raises: TemplateFault, when nothing is left."""
        self._left -= characters
        if self._left < 0:
            raise TemplateFault("too-large", "the template handles too much data in its loops and functions")

    def weigh_call(self, function: str, arguments: Sequence[Any]) -> None:
        """Spend what a function takes, before it runs. Raises: TemplateFault."""
        cost, factor = _price(function)
        if factor:
            self.spend(cost + factor * sum(map(weight, arguments)))

    def weigh_result(self, function: str, result: Any) -> None:
        """Spend what a function gives. Raises: TemplateFault."""
        if factor := _FACTORS.get(function, 1):
            self.spend(factor * weight(result))


@cache
def _price(function: str) -> tuple[int, int]:
    """What a call costs by itself, and for each character of its arguments."""
    cost = next((cost for names, cost in _CALL_COSTS.items() if function.startswith(names)), 0)
    return cost, _INPUT_FACTORS.get(function, _FACTORS.get(function, 1))
