"""Apply: the record of `encamp cluster patch`. Pure."""

from daemon.state.apply.draft import Draft, applies
from daemon.state.commands import PatchingPut


@applies(PatchingPut)
def apply_put(draft: Draft, command: PatchingPut) -> None:
    if command.run is None:
        draft.remove(draft.tables.patching, "")
    else:
        draft.put(draft.tables.patching, command.run)
