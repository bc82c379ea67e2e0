"""The catalog of rounds, and how they are chosen."""

import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from itertools import combinations, count
from typing import NamedTuple

from tests.chaos import (
    batch,
    busy_app,
    database_backups,
    database_recipe,
    endurance,
    faults,
    home,
    membership,
    operations,
    patching,
    recipes,
    s3_uploads,
    self_hosting,
    shipping,
    spreading,
    standbys,
    teams,
    upgrading,
)
from tests.chaos.cluster import Cluster

TARGETS = ("db", "notes", "ledger", "worker", "leader")


class Action(NamedTuple):
    run: Callable[[Cluster], None]
    #: what it needs for itself, so that it can be undone: two actions run at once only if these are disjoint.
    owns: frozenset[str]
    #: the next action of the round begins this much later, and so meets this one in its middle.
    head_start_s: float = 3


def _actions(owns: str, *functions: Callable[[Cluster], None]) -> dict[str, Action]:
    return {
        function.__name__.replace("_", "-"): Action(function, frozenset(owns.split()))
        for function in functions
    }


OPERATIONS = {
    **_actions("shop", operations.deploy, operations.canary, operations.failing_version, operations.scale),
    **_actions("shop", operations.edit_route, operations.rename_route, operations.rename_group),
    "sick": Action(operations.sick, frozenset({"checks"}), head_start_s=10),
    **_actions("restarts", operations.restart),
    **_actions("nodes", operations.drain, operations.rebalance),
    **_actions("nodes db notes ledger", operations.evacuate),
    **_actions("nodes machines", operations.reboot),
    **_actions("db", operations.move, operations.backup),
    **_actions("room", operations.compete),
    **_actions("room db", operations.crowded_backup, operations.restore),
    **_actions("notes", operations.edit_compose, operations.musl_image, operations.private_port),
    **_actions("ledger", operations.deploy_ledger),
    **_actions("room ledger", operations.move_ledger),
}
FAULTS = {
    **_actions("machines", faults.power_loss, faults.blackout, faults.full_disk, faults.full_data_disk),
    **_actions("machines", faults.partition, faults.broken_link, faults.lost_quorum, faults.changed_address),
    **_actions("machines", faults.missing_disk, faults.purged_variable, faults.hanging_prestart),
    **_actions("machines", faults.restart_networkd, faults.flush_ruleset),
    **_actions("machines nodes ledger", faults.blocked_tunnel),
    **_actions("machines nodes db notes ledger", faults.break_network),
    **_actions("machines db", faults.power_loss_after_move),
    **_actions("machines nodes shop restarts", faults.drain_beside_hung),
}
SIGNALS = {
    f"{send.__name__}-{name}": Action(partial(send, name), frozenset({"machines"}))
    for send in (faults.kill, faults.suspend)
    for name in faults.PROCESSES
}
_EVERYTHING = "machines nodes shop restarts db notes ledger"
ENDURANCE = {
    **_actions(_EVERYTHING, endurance.cold_starts, endurance.boot_alone, endurance.switch_off),
    **_actions(_EVERYTHING, endurance.hung_engine, membership.shrink_and_grow, membership.replace_dead),
    **_actions(
        _EVERYTHING, endurance.power_cuts, endurance.damaged_files, endurance.new_address, endurance.overload
    ),
}
RECIPES = {
    **_actions(_EVERYTHING, recipes.patch_all, recipes.off_and_on, recipes.change_address),
    **_actions(_EVERYTHING, recipes.replace_machine, recipes.remove_machine, patching.cluster_patch),
    **_actions(_EVERYTHING, recipes.remove_user, recipes.rehearse, teams.invitation, teams.teams),
    **_actions(_EVERYTHING, shipping.first_deploy, shipping.ship, shipping.ship_and_lose, shipping.week),
    **_actions(_EVERYTHING, spreading.spread, home.behind_nat, self_hosting.self_hosting, batch.batch),
    **_actions(_EVERYTHING, busy_app.busy_app, database_recipe.standby_recipe, s3_uploads.s3_uploads),
    **_actions(_EVERYTHING, database_backups.standby_backups, standbys.standby_rollback),
    # last, because a spare machine would lack the new installation
    **_actions(_EVERYTHING, upgrading.upgrade),
}
STANDBYS = {
    f"standby-{name}": Action(partial(standbys.standby_round, kinds), frozenset(_EVERYTHING.split()))
    for name, kinds in {"all": standbys.KINDS, **{kind: [kind] for kind in standbys.KINDS}}.items()
}
ACTIONS = OPERATIONS | FAULTS | SIGNALS | ENDURANCE | STANDBYS | RECIPES
ACTIONS |= _actions(_EVERYTHING, busy_app.busy_releases) | _actions("", operations.quiet)
#: before which of every twelve random rounds they come.
INTERLUDES = {3: "standby-power-loss", 6: "busy-releases", 9: "standby-partition"}


@dataclass(frozen=True)
class Round:
    """Actions that run at once, written as `deploy+power-loss@leader`."""

    actions: tuple[str, ...]
    target: str = "db"

    def __str__(self) -> str:
        name = "+".join(self.actions)
        return name if self.target == "db" else f"{name}@{self.target}"

    @classmethod
    def parse(cls, text: str) -> Round:
        """Raises: ValueError."""
        names, _, target = text.partition("@")
        actions = tuple(names.split("+"))
        for name in actions:
            if name not in ACTIONS:
                raise ValueError(f"there is no round {name!r}; choose from: {' '.join(ACTIONS)}")
        if target and target not in TARGETS:
            raise ValueError(f"there is no target {target!r}; choose from: {' '.join(TARGETS)}")
        for first, second in combinations(actions, 2):
            if not _can_overlap(first, second):
                raise ValueError(f"{first} and {second} change the same thing; run one after the other")
        return cls(actions, target or "db")


def _can_overlap(first: str, second: str) -> bool:
    return ACTIONS[first].owns.isdisjoint(ACTIONS[second].owns)


def random_rounds(seed: int, *, with_backups: bool = False) -> Iterator[Round]:
    """Half of them begin with an operation, and four in ten have an operation beside the first action.

    Now and then, a round with a project of its own comes between them.
    `with_backups`: a backup runs before each of them, and beside each that allows it.
    """
    source = random.Random(seed)
    for number in count(1):
        if interlude := INTERLUDES.get(number % 12):
            yield Round((interlude,))
        kind = source.choice([OPERATIONS, OPERATIONS, FAULTS, SIGNALS])
        actions = [source.choice(list(kind))]
        if source.random() < 0.4:
            actions.append(source.choice([name for name in OPERATIONS if _can_overlap(actions[0], name)]))
        if with_backups:
            yield Round(("backup",))
            if all(_can_overlap(name, "backup") for name in actions):
                actions.append("backup")
        source.shuffle(actions)
        yield Round(tuple(actions), source.choice(TARGETS))
