"""What the reader of a job file says about its templates."""

import pytest

from tests.support.casekit import said

PASSWORD = '{{ with nomadVar \\"a\\" }}{{ .password }}{{ end }}'


@pytest.mark.parametrize(
    ("data", "destination", "is_warned"),
    [
        (PASSWORD, "local/app.env", True),
        (PASSWORD, "secrets/../app.env", True),
        (PASSWORD, "./secrets/app.env", False),
        (PASSWORD, "${NOMAD_SECRETS_DIR}/app.env", False),
        ("the key of a secret", "local/app.env", False),
    ],
)
def test_values_of_variables_on_a_disk_are_warned_of(data, destination, is_warned):
    found = said(task=f'template {{\n data = "{data}"\n destination = "{destination}"\n}}')
    assert ("to the node's disk" in found) == is_warned
