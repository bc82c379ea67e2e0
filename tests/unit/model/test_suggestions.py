"""Suggested commands get the options that make them work."""

import pytest

from daemon.model.suggestions import with_options

OPTIONS = {"context": "my prod", "namespace": "shop"}
BOTH = "-context 'my prod' -namespace shop"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("see `encamp job why web`.", f"see `encamp job why {BOTH} web`."),
        (
            "`encamp rollback web` or `encamp deploy`",
            f"`encamp rollback {BOTH} web` or `encamp deploy {BOTH}`",
        ),
        ("`encamp deployment list`", f"`encamp deployment list {BOTH}`"),
        ("`encamp exec shop/web sh`", f"`encamp exec {BOTH} shop/web sh`"),
        ("`encamp job status -namespace '*'`", "`encamp job status -context 'my prod' -namespace '*'`"),
        ("`encamp node status`", "`encamp node status -context 'my prod'`"),
        ("`encamp help logs`, `encamp cluster join X`", "`encamp help logs`, `encamp cluster join X`"),
        ("encamp job why web", "encamp job why web"),
    ],
)
def test_options_come_before_the_arguments(text, expected):
    assert with_options(text, OPTIONS) == expected
    assert with_options(expected, OPTIONS) == expected
