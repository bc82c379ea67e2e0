"""A server refuses a log entry or a snapshot with a field that it does not know, so no released field may go."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.released import stored
from tests.released.sources import COMMITS, unpack


# those before level 5 were compared with it
@pytest.mark.parametrize("level", [level for level in COMMITS if level >= 5])
def test_every_field_that_a_release_stores_is_known(tmp_path: Path, level: int) -> None:
    released = unpack(tmp_path, level) or pytest.skip("this clone has no history")
    environment = os.environ | {"PYTHONPATH": str(released)}
    printed = subprocess.check_output([sys.executable, "-P", stored.__file__], env=environment)
    known = stored.stored_fields()
    unknown = [
        f"{struct}.{field}"
        for struct, fields in json.loads(printed).items()
        for field in fields
        if field not in known.get(struct, ())
    ]
    assert not unknown
