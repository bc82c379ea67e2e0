"""The help of the top level groups the commands by task."""

import re

from daemon.cli.registry import child


def test_every_command_is_listed_once_and_before_the_options(encamp):
    commands, _, options = encamp("-h").out.partition("\nOptions:")
    listed = re.findall(r"(?m)^  ([a-z-]+)  ", commands)
    assert sorted(listed) == sorted(entry.name for entry in child(""))
    assert listed[0] == "deploy"
    assert "-address" in options
