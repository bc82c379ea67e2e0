"""Drivers as third parties write them, with what `encamp` offers, pass the conformance kit."""

import msgspec

from encamp import Command, ProcessDriver
from plugins.kit import ShellContract


class Config(msgspec.Struct, forbid_unknown_fields=True):
    command: str
    args: list[str] = []


class Plain(ProcessDriver):
    name = "plain"
    task_config = Config

    def command(self, task, config):
        return Command(argv=[config.command, *config.args])


class TestProcessDriver(ShellContract):
    driver_class = Plain
