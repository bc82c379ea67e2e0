"""The examples in CONTRIBUTING.md are real: each block of code is part of the source."""

import re

from tests import ROOT


def test_each_example_is_in_the_source() -> None:
    source = " ".join(word for path in (ROOT / "daemon").rglob("*.py") for word in path.read_text().split())
    examples = re.findall(r"```python\n(.*?)```", (ROOT / "CONTRIBUTING.md").read_text(), re.S)
    assert len(examples) >= 4
    assert [each for each in examples if " ".join(each.split()) not in source] == []
