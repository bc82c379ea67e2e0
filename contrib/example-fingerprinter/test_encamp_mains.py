"""The fingerprinter on recorded machines."""

import pytest
from encamp_mains import Mains

from encamp import ProbeContext


@pytest.mark.parametrize(("online", "says"), [([], "true"), (["0"], "false"), (["0", "1"], "true")])
def test_mains(tmp_path, online, says):
    for number, value in enumerate(online):
        place = tmp_path / f"class/power_supply/AC{number}"
        place.mkdir(parents=True)
        (place / "online").write_text(f"{value}\n")
    found = Mains().probe(ProbeContext(data_dir=tmp_path, sys=tmp_path))
    assert found.attributes == {"power.mains": says}
