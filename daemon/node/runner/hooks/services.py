"""Keeps the services and checks of an allocation: what it offers now, and what follows from its checks.

Theory: after each turn of the runner, `look` derives from the core's state which services stand, and has the checks of
those made whose tasks run. A result of a check reaches the core only if it changes something.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from daemon.model.service import ServiceInstance
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from daemon.node.runner.alloc_core import AllocCore
from daemon.node.runner.deps import RunnerDeps
from daemon.node.runner.records import AllocPhase, Phase
from daemon.node.runner.specs import Role
from daemon.node.runner.taskconfig import Placed
from daemon.node.services.checks import Checks
from daemon.node.services.probes import Result
from daemon.node.services.registrations import Registration, Watched, offers, own_address, still_listed


class ServiceHook:
    """Owned by the allocation's runner."""

    def __init__(self, core: AllocCore, deps: RunnerDeps, feed: Callable[[i.AllocInput], None]) -> None:
        self._core = core
        self._deps = deps
        self._feed = feed
        self.checks = Checks(core.record.checks)
        self._placed: Placed | None = None
        self._rendered: Mapping[str, Mapping[str, str]] = {}
        self._offers: tuple[Registration, ...] = ()
        #: the instances that were reported last.
        self._instances: tuple[ServiceInstance, ...] = ()
        #: ids of the checks that are being made.
        self._made: dict[str, Watched] = {}
        #: services that cannot be announced, of which an event tells.
        self._told: set[str] = set()
        self._said = i.Checked(statuses=core.record.checks, good_since_ns=0)

    def look(
        self, placed: Placed, rendered: Mapping[str, Mapping[str, str]]
    ) -> tuple[ServiceInstance, ...] | None:
        """All instances that the allocation offers now; None when its group has no services.

        `rendered`: by task, the variables that its templates have set.
        """
        if placed is not self._placed or rendered != self._rendered:
            self._placed, self._rendered = placed, rendered
            self._offers = offers(placed, self._deps.view(), rendered) if placed.group.all_services else ()
        if not self._offers and not self._instances and not self._made:
            return None
        up = filter(self._is_up, self._offers)
        self._make(tuple(self._aimed(watched) for offer in up for watched in offer.checks))
        self._instances = tuple(
            replace(instance, status=self.checks.health(offer.checks))
            for offer in self._offers
            if self._stands(offer) and (instance := self._reachable(offer)) is not None
        )
        return self._instances if self._offers else None

    def _stands(self, offer: Registration) -> bool:
        """Whether the service is announced."""
        record = self._core.record
        if offer.instance.task:
            return self._core.tasks[offer.instance.task].record.phase == Phase.RUNNING
        is_away = record.restart is not None and record.restart.is_whole
        return record.phase == AllocPhase.RUNNING and not is_away

    def _is_up(self, offer: Registration) -> bool:
        """Whether its checks are made: not before its tasks run, so that slow preparations do not count."""
        if not self._stands(offer):
            return False
        tasks = [task for task in self._core.tasks.values() if task.spec.role == Role.MAIN]
        return bool(offer.instance.task) or all(task.record.phase == Phase.RUNNING for task in tasks)

    def _reachable(self, offer: Registration) -> ServiceInstance | None:
        """The instance with its address. None when that is the task's own, and the task has none."""
        instance = offer.instance
        if not offer.needs_task_address:
            return instance
        if address := self._address_of(instance.task):
            return replace(instance, address=address)
        if instance.id not in self._told:
            self._told.add(instance.id)
            text = f'Service "{instance.service_name}" is not announced: the task has no address of its own'
            note = i.Note(event=task_events.driver_note(self._deps.now_ns(), text))
            self._feed(i.ForTask(task=instance.task, input=note))
        return None

    def _address_of(self, task: str) -> str:
        """The task's own address; "": it has none."""
        handle = self._core.tasks[task].record.handle
        address = handle.ip if handle is not None else ""
        # in the network of its allocation, a task has the address of that
        return address or (own_address(self._placed) if self._placed else "")

    def _aimed(self, watched: Watched) -> Watched:
        """The check, at the task's own address if it asks for that. A task without one listens at the node's."""
        if watched.check.address_mode == "driver" and (address := self._address_of(watched.task)):
            return watched._replace(probe=replace(watched.probe, host=address))
        return watched

    def _make(self, watched: tuple[Watched, ...]) -> None:
        wanted = {each.id: each for each in watched}
        if wanted == self._made:
            return
        self._made = wanted
        self.checks.keep(watched, self._deps.now_ns(), still_listed(self._instances, self._offers))
        self._deps.prober.keep(
            self._core.spec.alloc_id, {id_: each.probe for id_, each in wanted.items()}, self._take
        )
        self._tell()

    def _take(self, check_id: str, result: Result) -> None:
        """A check was made."""
        unwell = self.checks.take(check_id, result, self._deps.now_ns())
        self._tell()
        if unwell is not None:
            self._feed(i.Unwell(task=unwell.task, reason=unwell.reason))

    def _tell(self) -> None:
        """Tell the core what the checks say, if that is news."""
        all_checks = [watched for offer in self._offers for watched in offer.checks]
        good_ns = self.checks.good_since_ns(all_checks)
        why_not = "" if good_ns else self.checks.why_not()
        said = i.Checked(statuses=self.checks.statuses, good_since_ns=good_ns, why_not=why_not)
        if said != self._said:
            self._said = said
            self._feed(said)

    def close(self) -> None:
        """End all checks."""
        if self._made:
            self._deps.prober.keep(self._core.spec.alloc_id, {}, self._take)
