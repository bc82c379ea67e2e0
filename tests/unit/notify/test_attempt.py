"""How odd responses are read."""

import pytest

from daemon.notify.attempt import BODY_BYTES, Redactor, retry_after_s


@pytest.mark.parametrize(
    "header", ["", "soon", "-5", "nan", "Sun, 06 Nov 1994 08:49:37 GMT", "1 Nov 99999 08:49 GMT"]
)
def test_a_malformed_or_past_retry_after_is_ignored(header):
    assert retry_after_s(header) == 0


@pytest.mark.parametrize("header", ["86400", "9" * 999, "Sun, 06 Nov 2994 08:49:37 GMT"])
def test_retry_after_is_bounded(header):
    assert retry_after_s(header) == 900


def test_a_secret_at_the_end_of_what_is_read_is_not_shown_in_part():
    body = b" " * (BODY_BYTES - 4) + b"hushhush"
    assert (
        "hush"
        not in Redactor({"url": "https://hook.test/hushhush"}).refusal(400, body, is_final=True).problem
    )
