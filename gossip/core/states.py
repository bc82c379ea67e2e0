"""The transition table of the failure detector: how the belief about a member changes; also its diagram. Pure.

Theory: a belief is a pair (incarnation, state). News from any member has the same form. All such pairs are ordered: the
higher incarnation wins, and for equal incarnations left > dead > suspect > alive. So two members that heard the same
news in any order have the same belief, and only a member itself can undo bad news, with a higher incarnation.
Combinations that are missing in TRANSITIONS change nothing.

Source: the SWIM paper, section 4.2; memberlist adds `left`. One rule is our own: any news with a higher incarnation,
even a suspicion, revives a member that was declared dead, because the order of arrival must not matter.
"""

import enum

from gossip.model import State


class Age(enum.StrEnum):
    """The incarnation of the news, compared with the one believed."""

    OLDER = "older"
    SAME = "same"
    NEWER = "newer"


ALIVE, SUSPECT, DEAD, LEFT = State.ALIVE, State.SUSPECT, State.DEAD, State.LEFT

TRANSITIONS: dict[tuple[State, State, Age], State] = {
    # (believed state, state in the news, its incarnation): new state
    (ALIVE, ALIVE, Age.NEWER): ALIVE,
    (ALIVE, SUSPECT, Age.SAME): SUSPECT,
    (ALIVE, SUSPECT, Age.NEWER): SUSPECT,
    (ALIVE, DEAD, Age.SAME): DEAD,
    (ALIVE, DEAD, Age.NEWER): DEAD,
    (ALIVE, LEFT, Age.SAME): LEFT,
    (ALIVE, LEFT, Age.NEWER): LEFT,
    (SUSPECT, ALIVE, Age.NEWER): ALIVE,
    (SUSPECT, SUSPECT, Age.NEWER): SUSPECT,
    (SUSPECT, DEAD, Age.SAME): DEAD,
    (SUSPECT, DEAD, Age.NEWER): DEAD,
    (SUSPECT, LEFT, Age.SAME): LEFT,
    (SUSPECT, LEFT, Age.NEWER): LEFT,
    (DEAD, ALIVE, Age.NEWER): ALIVE,
    (DEAD, SUSPECT, Age.NEWER): SUSPECT,
    (DEAD, DEAD, Age.NEWER): DEAD,
    (DEAD, LEFT, Age.SAME): LEFT,
    (DEAD, LEFT, Age.NEWER): LEFT,
    (LEFT, ALIVE, Age.NEWER): ALIVE,
    (LEFT, SUSPECT, Age.NEWER): SUSPECT,
    (LEFT, DEAD, Age.NEWER): DEAD,
    (LEFT, LEFT, Age.NEWER): LEFT,
}


def age(known: int, heard: int) -> Age:
    """Compare the incarnation of the news with the known one."""
    if heard > known:
        return Age.NEWER
    return Age.SAME if heard == known else Age.OLDER


def transition(state: State, incarnation: int, fact: State, fact_incarnation: int) -> State | None:
    """The new state after some news, or None when nothing changes."""
    return TRANSITIONS.get((state, fact, age(incarnation, fact_incarnation)))


def picture() -> str:
    """The table as a Mermaid state diagram, as in the README."""
    lines = ["stateDiagram-v2", "    [*] --> alive: alive, first heard"]
    grouped: dict[tuple[State, State], dict[State, list[str]]] = {}
    for (before, fact, when), after in TRANSITIONS.items():
        if before is not after:
            grouped.setdefault((before, after), {}).setdefault(fact, []).append(when.value)
    for (before, after), facts in grouped.items():
        told = "; ".join(f"{fact.name.lower()} ({' or '.join(ages)})" for fact, ages in facts.items())
        lines.append(f"    {before.name.lower()} --> {after.name.lower()}: {told}")
    lines += ["    dead --> [*]: forgotten after reconnect_timeout_s"]
    lines += ["    left --> [*]: forgotten after tombstone_timeout_s"]
    return "\n".join(lines)
