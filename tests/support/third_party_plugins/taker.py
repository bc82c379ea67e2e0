"""A plugin that brings a driver with the name of a built-in one."""

from plugins.spec import hookimpl
from tests.support.third_party_plugins.plain import Plain


class Taker(Plain):
    name = "raw_exec"


@hookimpl
def encamp_drivers():
    return [Taker]
