"""`encamp region list` and `region accept-authority`."""

from daemon.api.regions import REGION_ACCEPT, REGION_LIST
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option
from daemon.cli.terminal.text import Cell, boolean, table


@command("list", example="encamp region list")
@json_option
@with_session
def list_(session: Session, as_json: bool) -> None:
    """List the regions that the server knows, including its own. `-region NAME` sends any command to one of them."""
    answer = session.call(REGION_LIST)
    rows: list[list[Cell]] = [
        [
            each.name,
            f"{each.alive} of {each.servers} alive",
            boolean(each.name == answer.region),
        ]
        for each in answer.regions
    ]
    session.show(answer.regions, table(["Name", "Servers", "Local"], rows), as_json=as_json)


@command("accept-authority", example="encamp region accept-authority -region west")
@with_session
def accept_authority(session: Session) -> None:
    """Let a region replicate from an authoritative region that was re-created without its backup.

    This deletes the region's namespaces, node pools, quotas, ACL objects and global tokens that the new cluster does
    not have. It is not needed after a restore.
    """
    session.call(REGION_ACCEPT)
    session.console.line("This region now replicates from the authoritative region's current cluster")
