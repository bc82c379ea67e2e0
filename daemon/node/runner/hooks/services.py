"""Registers the services of running tasks, starts their checks, and restarts tasks whose checks keep failing.

Theory: after each iteration of the runner, `sync` derives the registered services and their checks from the core's
state. A check's result reaches the core only if it changes something.
"""

import asyncio
from collections.abc import Callable, Mapping
from functools import partial

from msgspec.structs import replace

from daemon.model.base import NS_PER_S
from daemon.model.monitoring.condition import Cause
from daemon.model.networking.route import REQUEST_DRAIN_NS, ROUTE_DELAY_NS
from daemon.model.networking.service import ALLOC_MODES, Health, ServiceInstance
from daemon.model.tasks import EventType, TaskState
from daemon.node.runner import inputs as i
from daemon.node.runner import task_events
from daemon.node.runner.alloc_core import AllocCore
from daemon.node.runner.deps import RunnerDeps
from daemon.node.runner.records import AllocPhase
from daemon.node.runner.specs import AllocSpec, Role
from daemon.node.runner.taskconfig import Placed
from daemon.node.services.checks import CheckChange, Checks
from daemon.node.services.connections import Listener, is_listening, routed_listeners
from daemon.node.services.probes import Probe, Result
from daemon.node.services.registrations import (
    Registration,
    ServiceCheck,
    own_address,
    registrations_of,
    still_listed,
)
from daemon.node.services.script import Expand, FindTask, run_script

_DRAIN_POLL_S = 0.25
_RELEASE_POLL_S = 1.0
_CHECK_EVENTS = {
    Health.FAILING: EventType.CHECK_FAILING,
    Health.WARNING: EventType.CHECK_WARNING,
    Health.PASSING: EventType.CHECK_PASSING,
}


class ServiceHook:
    """The hook of an allocation for its services. Owned by the allocation's runner."""

    def __init__(
        self,
        core: AllocCore,
        deps: RunnerDeps,
        post: Callable[[i.AllocInput], None],
        find_task: FindTask,
        expand: Expand,
    ) -> None:
        self._script = partial(run_script, find_task, expand)
        self._core = core
        self._deps = deps
        self._post = post
        # what passed before a reboot says nothing about the tasks that start after it
        self.checks = Checks({} if deps.rebooted else core.record.checks)
        self._placed: Placed | None = None
        self._rendered: Mapping[str, Mapping[str, str]] = {}
        self._registrations: tuple[Registration, ...] = ()
        #: the instances that were reported last.
        self._instances: tuple[ServiceInstance, ...] = ()
        #: the running checks by id.
        self._running_checks: dict[str, ServiceCheck] = {}
        #: the events that were added, with the ids of their instances.
        self._noted: set[tuple[str, str]] = set()
        #: the version whose routes an update in place has ended, and until when their requests may be open.
        self._formerly_routed: Placed | None = None
        self._former_requests_end_ns = 0
        #: the end of the latest shutdown delay that `drain_requests` has taken over.
        self._drained_delay_ns: int | None = None
        self._reported: i.Checked | None = None

    def sync(
        self, placed: Placed, rendered: Mapping[str, Mapping[str, str]]
    ) -> tuple[ServiceInstance, ...] | None:
        """Update the checks, and return the instances to register; None if the group has no services.

        `rendered`: by task, the variables that its templates have set.
        """
        if placed is not self._placed or rendered != self._rendered:
            self._placed = placed
            self._rendered = rendered
            # a run has services only for their upstreams
            has_services = placed.group.all_services and placed.job.run is None
            self._registrations = (
                registrations_of(placed, self._deps.view(), rendered) if has_services else ()
            )
        if not self._registrations and not self._instances and not self._running_checks:
            return None
        checked = filter(self._should_check, self._registrations)
        self._set_checks(
            tuple(self._with_task_address(check) for registration in checked for check in registration.checks)
        )
        instances = []
        for registration in self._registrations:
            if not self._is_registered(registration):
                continue
            instance = self._with_address(registration)
            if instance is not None:
                status = self.checks.health(registration.checks)
                is_suspected = self.checks.is_suspected(registration.checks)
                instances.append(replace(instance, status=status, is_suspected=is_suspected))
        self._instances = tuple(instances)
        if self._core.spec.has_checks:
            self._report()
        # the copy of a rehearsal has services only for their checks
        return self._instances if self._registrations and placed.job.rehearsal is None else None

    def _is_serving(self, task_name: str) -> bool:
        """Whether a task, or the group (""), is in a state in which it offers its services."""
        record = self._core.record
        is_restarting = record.restart is not None and record.restart.is_whole
        is_group_up = record.phase == AllocPhase.RUNNING and not is_restarting and self._core.may_start_tasks
        if not task_name:
            return is_group_up
        task = self._core.tasks[task_name]
        if task.spec.leaves_with_group and not is_group_up:
            return False
        if task.spec.has_own_routes and is_restarting:
            return False
        return task.is_running

    def _is_registered(self, registration: Registration) -> bool:
        """Whether the service belongs in the catalog now. One that has become invalid gets an event."""
        is_due = self._is_serving(registration.instance.task)
        if is_due and registration.fault:
            # the task had started before an update or a template changed the value, which may be a secret
            outcome = "is not registered" if registration.is_withheld else "will fail the next start"
            self._note(registration.instance, f"A service is no longer valid after expansion, and {outcome}")
        return is_due and not registration.is_withheld

    def _note(self, instance: ServiceInstance, text: str) -> None:
        """Add an event about an instance to its task, once."""
        if (instance.id, text) not in self._noted:
            self._noted.add((instance.id, text))
            note = i.Note(event=task_events.driver_note(self._deps.now_ns(), text))
            tasks = [instance.task] if instance.task else list(self._core.tasks)
            for task in tasks:
                self._post(i.ForTask(task=task, input=note))

    def _should_check(self, registration: Registration) -> bool:
        """Whether the service's checks run: not before its tasks do, so that a slow prestart does not fail them."""
        if not self._is_registered(registration):
            return False
        tasks = [task for task in self._core.tasks.values() if task.spec.role == Role.MAIN]
        return bool(registration.instance.task) or all(task.is_running for task in tasks)

    def _with_address(self, registration: Registration) -> ServiceInstance | None:
        """The instance with its address; None if it needs the task's own address and the task has none."""
        instance = registration.instance
        if not registration.needs_task_address:
            return instance
        if address := self._address_of(instance.task):
            return replace(instance, address=address)
        self._note(
            instance,
            f'Service "{instance.service_name}" is not registered: the task has no address of its own',
        )
        return None

    def _address_of(self, task: str) -> str:
        """The task's own address; "": it has none."""
        handle = self._core.tasks[task].record.handle
        if handle is not None and handle.ip:
            return handle.ip
        # a task in its allocation's network has the allocation's address
        return own_address(self._placed) if self._placed else ""

    def _with_task_address(self, check: ServiceCheck) -> ServiceCheck:
        """The check, aimed at the task's own address if its mode asks for that; at the node's if the task has none."""
        mode = check.check.address_mode
        if mode == "driver" and (address := self._address_of(check.task)):
            return check._replace(probe=replace(check.probe, host=address))
        lacks_own_address = mode == "driver" or (mode in ALLOC_MODES and not check.probe.host)
        if lacks_own_address:
            host, port = check.on_node
            return check._replace(probe=replace(check.probe, host=host, port=port))
        return check

    def _set_checks(self, checks: tuple[ServiceCheck, ...]) -> None:
        wanted = {check.id: check for check in checks}
        if wanted == self._running_checks:
            return
        self._running_checks = wanted
        self.checks.set_checks(
            checks, self._deps.now_ns(), still_listed(self._instances, self._registrations)
        )
        probes = {id_: check.probe for id_, check in wanted.items()}
        self._deps.prober.set_checks(self._core.spec.alloc_id, probes, self._on_result, self._run_script)
        self._report()

    async def _run_script(self, probe: Probe, is_early: bool) -> Result:
        if is_early and await self._may_be_setting_up(probe.task):
            return Result(good=False)
        return await self._script(probe)

    async def _may_be_setting_up(self, task_name: str) -> bool:
        """The images of databases fill a new volume through a server that passes their checks, but has no open port."""
        placed = self._placed
        task = placed.group.task(task_name) if placed is not None else None
        if placed is None or task is None:
            return False
        volumes = task.image_pin.volumes if task.image_pin is not None else task.volume_mounts
        if not volumes:
            return False
        if placed.network is not None:
            return not await is_listening(placed.network.namespace, 0)
        handle = self._core.tasks[task_name].record.handle
        return not await is_listening("", handle.pid if handle is not None else 0)

    def _on_result(self, check_id: str, result: Result) -> None:
        """Record the result of a check, and restart tasks if `check_restart` says so."""
        failure = self.checks.record(check_id, result, self._deps.now_ns())
        while self.checks.changes:
            self._note_change(self.checks.changes.pop(0))
        self._report()
        if failure is not None:
            self._post(failure)

    def _note_change(self, change: CheckChange) -> None:
        """Add an event to the check's task. That of a group's check goes to its first main task."""
        main = (name for name, task in self._core.tasks.items() if task.spec.role == Role.MAIN)
        name = change.task or next(main, "")
        if not name:
            return
        kind = _CHECK_EVENTS[change.status]
        if change.is_first:
            kind = self._first_event(kind, self._core.tasks[name].record.state)
        if kind:
            event = task_events.note(kind, self._deps.now_ns(), change.text)
            self._post(i.ForTask(task=name, input=i.Note(event=event)))

    def _first_event(self, kind: str, task: TaskState) -> str:
        """The type of event for the first result of a check; "": it gets none.

        Many programs fail their first check while they start. So a first failure is reported only after a restart, as
        pending, and any other first result only if the task was last reported as down.
        """
        last = task.last_check_event
        if last:
            was_reported_down = last in (EventType.CHECK_FAILING, EventType.CHECK_PENDING)
        else:
            was_reported_down = self._core.record.healthy is False
        if kind != EventType.CHECK_FAILING:
            return kind if was_reported_down else ""
        return EventType.CHECK_PENDING if task.restarts and not was_reported_down else ""

    def _report(self) -> None:
        """Report the status of the checks to the core, if it has changed."""
        all_checks = [check for registration in self._registrations for check in registration.checks]
        good_ns = self.checks.good_since_ns(all_checks)
        why_not = "" if good_ns else self.checks.why_not()
        of_main = (
            check
            for check in all_checks
            if not check.task or self._core.tasks[check.task].spec.role == Role.MAIN
        )
        passes = bool(self.checks.good_since_ns(of_main))
        checked = i.Checked(
            statuses=self.checks.statuses,
            good_since_ns=good_ns,
            why_not=why_not,
            cause=self._cause(),
            main_passes=passes,
            inconclusive=self.checks.inconclusive,
            exhausted=self.checks.exhausted,
        )
        if checked != self._reported:
            self._reported = checked
            self._post(checked)

    def _cause(self) -> Cause:
        """The worst way in which a check keeps the instance from being ready."""
        is_routed = any(registration.has_routes for registration in self._registrations)
        causes = set()
        for registration in filter(self._counts, self._registrations):
            for cause in map(self.checks.cause, registration.checks):
                is_unrouted = cause is Cause.CHECK and is_routed and not registration.has_routes
                causes.add(Cause.UNROUTED_CHECK if is_unrouted else cause)
        worst_first = (Cause.CHECK, Cause.UNROUTED_CHECK, Cause.OPTIONAL_CHECK)
        return next((cause for cause in worst_first if cause in causes), Cause.NONE)

    def _counts(self, registration: Registration) -> bool:
        """Whether the service's checks count now. Those of a sidecar without routes do only while it runs."""
        if registration.is_withheld:
            return False
        if not registration.instance.task or registration.has_routes:
            return True
        task = self._core.tasks[registration.instance.task]
        return task.is_running or (task.spec.role == Role.MAIN and not task.record.state.successful)

    def with_former_routes(self, spec: AllocSpec, placed: Placed) -> AllocSpec:
        """Adjust the spec of an in-place update that has removed the routes.

        Their requests may be open for another REQUEST_DRAIN_NS, so until then the spec keeps the shutdown delay and the
        request draining of a routed group.
        """
        now_ns = self._deps.now_ns()
        if placed.group.routed or spec.shutdown_delay_ns:
            self._former_requests_end_ns = 0
        elif self._core.spec.drains_requests and self._placed is not None and self._placed.group.routed:
            self._formerly_routed = self._placed
            self._former_requests_end_ns = now_ns + REQUEST_DRAIN_NS
        if now_ns >= self._former_requests_end_ns:
            return spec
        return replace(spec, drains_requests=True, shutdown_delay_ns=ROUTE_DELAY_NS)

    @property
    def may_shorten_delay(self) -> bool:
        """Whether its shutdown delay is only the time for the ingress nodes, and it may be their only instance."""
        spec = self._core.spec
        return spec.drains_requests and spec.shutdown_delay_ns == ROUTE_DELAY_NS and not spec.shares_routes

    async def shorten_delay(self, placed: Placed) -> None:
        """End the shutdown delay that has just begun as soon as the ingress nodes are done with the instance."""
        delay_ends_ns = self._core.delay_ends_ns
        while self._deps.now_ns() < delay_ends_ns:
            news = await self._deps.await_release(self._core.spec.alloc_id, _RELEASE_POLL_S)
            if self._core.delay_ends_ns != delay_ends_ns:
                return
            if news.is_released:
                self._post(i.GroupDelayOver())
                return
            if news.needs_overtime:
                await self.drain_requests(placed)
                return

    async def drain_requests(self, placed: Placed) -> None:
        """Prolong the present shutdown delay while requests are open, and then tell the core.

        Streams count only while another instance serves, because otherwise new requests wait for this stop. For the
        same reason, the last instance serves again while a slow request ends. Its wait then begins anew.
        """
        core = self._core
        delay_ends_ns = core.delay_ends_ns
        if delay_ends_ns == self._drained_delay_ns:
            return
        self._drained_delay_ns = delay_ends_ns
        if self._formerly_routed is not None and self._deps.now_ns() < self._former_requests_end_ns:
            placed = self._formerly_routed
        handles = {name: task.record.handle for name, task in core.tasks.items() if task.record.handle}
        listeners = routed_listeners(placed, handles)
        unlisted_ns = delay_ends_ns - core.spec.shutdown_delay_ns
        may_work_overtime = True
        while await self._may_have_requests(listeners, unlisted_ns):
            news = await self._deps.await_release(core.spec.alloc_id, _DRAIN_POLL_S)
            if news.is_released or core.delay_ends_ns != delay_ends_ns:
                break
            if news.needs_overtime and may_work_overtime:
                may_work_overtime = False
                await self._deps.work_overtime(core.spec.alloc_id)
                unlisted_ns = self._deps.now_ns()
            elif news.needs_overtime:
                await asyncio.sleep(_DRAIN_POLL_S)  # a new leader does not know that it has had one
        # unless a stop has meanwhile begun a new delay, or has skipped this one
        if core.delay_ends_ns == delay_ends_ns:
            self._post(i.GroupDelayOver())

    async def _may_have_requests(self, listeners: list[Listener], unlisted_ns: int) -> bool:
        """As far as this node can tell, and only those that have time left."""
        unlisted_for_ns = self._deps.now_ns() - unlisted_ns
        if unlisted_for_ns + _DRAIN_POLL_S * NS_PER_S < ROUTE_DELAY_NS:
            return True  # an ingress node may not know yet, and another poll fits into its time
        return unlisted_for_ns < REQUEST_DRAIN_NS and await self._deps.prober.has_connections(listeners)

    def close(self) -> None:
        """Stop all checks."""
        if self._running_checks:
            self._deps.prober.set_checks(self._core.spec.alloc_id, {}, self._on_result, self._run_script)
