"""When the volumes of a project are backed up."""

import pytest

from tests.support.compose_projects import one, read


@pytest.mark.parametrize(
    ("written", "cron"), [("", "0 3 * * *"), ("cron: never", ""), ("cron: '@weekly'", "@weekly")]
)
def test_a_backup_is_daily_unless_the_file_says_otherwise(tmp_path, written, cron):
    text = one("", f"x-encamp: {{backup: {{target: nas, {written}}}}}")
    assert read(tmp_path, text).plan.backup.cron == cron
