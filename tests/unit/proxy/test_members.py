"""Which of two tables counts."""

from daemon.model.networking.intention import Intention
from daemon.proxy.members import Members
from daemon.proxy.table import Table


async def test_a_stale_table_does_not_take_back_a_newer_intention():
    members = Members()
    denial = Intention(
        namespace="default",
        source_namespace="default",
        source_name="web",
        destination_name="db",
        action="deny",
    )
    await members.load(Table(index=9, intentions={"default": (denial,)}))
    await members.load(Table(index=8, intentions={"default": ()}))
    assert not members._routes.allows("default/web", "default/db")
    await members.load(Table(index=10, intentions={"default": ()}))
    assert members._routes.allows("default/web", "default/db")
