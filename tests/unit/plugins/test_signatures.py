"""The check of a plugin's methods."""

from typing import TYPE_CHECKING

from plugins.signatures import check_methods

if TYPE_CHECKING:
    from encamp import TaskConfig


class Base:
    def start(self, task): ...


def test_an_annotation_may_use_a_name_that_only_type_checkers_know():
    class Right(Base):
        def start(self, task: TaskConfig): ...

    class Wrong(Base):
        def start(self, task: TaskConfig, more: int): ...

    assert check_methods(Right, Base) == ""
    assert "it is called as `start(self, task)`" in check_methods(Wrong, Base)
