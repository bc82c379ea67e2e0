"""Job.Rehearse, Job.CancelRehearsal and Job.Rehearsals."""

from msgspec.structs import replace

from daemon.api import catalog as api
from daemon.api.access import Caller, Role
from daemon.model.base import decode, encode
from daemon.model.errors import Conflict, InvalidInput
from daemon.model.job import Job
from daemon.model.policies import HOUR, SECOND
from daemon.model.releases.rehearsal import DEFAULT_TIMEOUT_NS, JobRehearsals, Result, Stage
from daemon.rpc.dispatch import Call, Dispatcher, handles
from daemon.server.auth.authorize import require_exec
from daemon.server.controllers.rehearsals.plan import Wish, tasks_with_action
from daemon.server.controllers.rehearsals.progress import ended
from daemon.server.endpoints.base import Endpoints
from daemon.server.places import marked, require_places
from daemon.server.queries import blocking, check_namespace, listed, namespace_of
from daemon.server.submission import Purpose, RehearsedUpgrade

_TIMEOUT_MAX_NS = 7 * 24 * HOUR


async def ask_action(dispatcher: Dispatcher, alloc_id: str) -> api.ActionProgress:
    """For the controller: ask the allocation's node in this server's name."""
    request = encode(api.ExecRequest(id=alloc_id, task="", namespace="*"))
    body = await dispatcher.call(api.ALLOC_REHEARSE_ACTION.name, request, Caller(Role.LOCAL))
    return decode(body, api.ActionProgress)


class RehearsalEndpoints(Endpoints):
    """The handlers."""

    @handles(api.REHEARSE)
    async def rehearse(self, request: api.RehearseRequest, call: Call) -> api.Empty:
        """Begin a rehearsal. Raises: PermissionDenied, InvalidInput, NotFound, Conflict."""
        context = self._context
        stored: Job = call.target
        context.admit_new_work("the rehearsal")
        timeout_ns = request.timeout_ns or DEFAULT_TIMEOUT_NS
        if not SECOND <= timeout_ns <= _TIMEOUT_MAX_NS:
            raise InvalidInput("the timeout must be from 1 s to 7 days")
        if request.action:
            call.require("alloc-exec", stored.namespace)
        enclosure = request.upgrade.enclosure if request.upgrade is not None else None
        if request.upgrade is None:
            require_places(context.state, stored, call.rights, "rehearsed")
            job = marked(context.state, stored) if stored.restricted is not None else stored
        else:
            job = await self._admitted(stored, request.upgrade, call)
        for _, task in tasks_with_action(job, request.action):
            require_exec(task, job.namespace, call)
        wish = Wish(
            is_upgrade=request.upgrade is not None,
            action=request.action,
            node=request.node,
            timeout_ns=timeout_ns,
        )
        job = replace(job, version=stored.version, submitted_by=context.who(call))
        return api.Empty(index=await self._leader().rehearsals.begin(job, wish, enclosure))

    async def _admitted(self, stored: Job, upgrade: Job, call: Call) -> Job:
        """The upgrade, as a submission would store it. Its programs could print the data, which is like an export."""
        for capability in ("register-job", "host-volume-export"):
            call.require(capability, stored.namespace)
        if upgrade.id != stored.id:
            raise InvalidInput(f'the file has the job "{upgrade.id}", and not "{stored.id}"')
        if upgrade.enclosure is not None and upgrade.enclosure.has_values:
            await self._tokens.need_key()
        submission = RehearsedUpgrade(job=upgrade, namespace=stored.namespace)
        return self._admission.admit(Purpose.REGISTER, submission, call).job

    @handles(api.REHEARSAL_CANCEL)
    async def cancel(self, request: api.RehearsalCancelRequest, call: Call) -> api.Empty:
        """Raises: Conflict."""
        context = self._context
        row = context.state.table("rehearsals").get((namespace_of(request.namespace), request.job_id))
        rehearsal = row.active if row is not None else None
        if rehearsal is None or rehearsal.stage is Stage.CLEANING:
            raise Conflict(f'job "{request.job_id}" has no rehearsal in progress')
        cancelled = ended(rehearsal, Result.CANCELLED, context.clock.now_ns(), "it was cancelled")
        return api.Empty(index=await self._leader().rehearsals.update(rehearsal, cancelled))

    @handles(api.REHEARSAL_LIST)
    async def list(self, request: api.RehearsalListRequest, call: Call) -> api.RehearsalListResponse:
        """The rehearsals of one job, of a namespace, or of all of them (`*`)."""
        state = self._context.state
        is_listed = listed(request, call)
        check_namespace(state, request, call)

        def shown(row: JobRehearsals) -> JobRehearsals:
            if call.rights.has("read-logs", row.namespace):
                return row
            return replace(
                row, rehearsals=tuple(replace(rehearsal, output="") for rehearsal in row.rehearsals)
            )

        def read() -> api.RehearsalListResponse:
            rows = sorted(state.table("rehearsals").values(), key=lambda row: row.key)
            jobs = (row for row in rows if is_listed(row.namespace) and request.job_id in ("", row.job_id))
            return api.RehearsalListResponse(
                index=max(state.table_index("rehearsals"), 1), jobs=tuple(map(shown, jobs))
            )

        return await blocking(self._context, request, read, "rehearsals")
