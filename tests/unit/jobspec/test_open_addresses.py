"""A protected page that `strip_path` makes reachable at a second address gets a warning."""

import pytest

from daemon.jobspec.diagnostics import render
from daemon.jobspec.parse import parse_job
from tests.support.jobs import service

ALLOW, STRIP = 'allow = ["192.0.2.0/24"]', "strip_path = true"


@pytest.mark.parametrize(
    ("routes", "warns"),
    [
        ({"/admin": ALLOW, "/app": STRIP}, True),
        ({"/admin": ALLOW, "/app": f'{STRIP}\nbasic_auth = "users"'}, True),
        ({"/admin": ALLOW, "/app": ""}, False),
        ({"/admin": ALLOW, "/app": f"{STRIP}\n{ALLOW}"}, False),
        ({"/admin": ALLOW, "/app": STRIP, "/app/admin": ALLOW}, False),
    ],
)
def test_the_warning_names_the_open_address(routes, warns):
    blocks = "".join(
        f'route {{\nhost = "a.test"\npath = "{path}"\n{keys}\n}}\n' for path, keys in routes.items()
    )
    text = service(group=f'network {{ mode = "bridge" }}\nservice {{\nport = 80\n{blocks}}}')
    result = parse_job(text.encode(), filename="web.hcl")
    assert result.job is not None
    assert ("without protection" in render(result.diagnostics)) == warns
    assert ("at a.test/app/admin" in render(result.diagnostics)) == warns
