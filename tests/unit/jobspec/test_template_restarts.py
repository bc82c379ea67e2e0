"""A template that would restart all instances of a route at once gets a warning."""

import pytest

from daemon.jobspec.diagnostics import render
from daemon.jobspec.parse import parse_job
from tests.support.jobs import service

ROUTED = 'network {\nport "http" {}\n}\nservice {\nport = "http"\nroute { host = "shop.example.com" }\n}'
CHANGING = 'data = "{{ key `a` }}"'


@pytest.mark.parametrize(
    ("count", "group", "template", "warns"),
    [
        (2, ROUTED, CHANGING, True),
        (1, ROUTED, CHANGING, False),
        (2, "", CHANGING, False),
        (2, ROUTED, 'data = "constant"', False),
        (2, ROUTED, f"{CHANGING}\nrolling = true", False),
        (2, ROUTED, f'{CHANGING}\nchange_mode = "noop"', False),
    ],
)
def test_the_warning_names_rolling(count, group, template, warns):
    text = service(count=count, group=group, task=f'template {{\ndestination = "local/a"\n{template}\n}}')
    result = parse_job(text.encode(), filename="web.hcl")
    assert result.job is not None
    assert ("set rolling = true" in render(result.diagnostics)) == warns
