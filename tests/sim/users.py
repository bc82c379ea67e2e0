"""Users of the cluster: they submit, change, scale, stop, look and drain, and remember what they were told.

Every call is kept with the moments at which it began and was answered; an answer that never came is an unknown outcome,
not a failure. The checkers hold the cluster to what was acknowledged.
"""

import asyncio

import msgspec

from daemon.api import catalog as api
from daemon.model.errors import Conflict, DeadlineExceeded, EncampError, InvalidInput, NotFound, Unavailable
from daemon.rpc.write_ids import WriteIds
from tests.sim.jobs import SHAPES, make_job
from tests.sim.process import CURRENT
from tests.sim.rpc import sim_client

#: registers: jobs that are only written whole and read, for the linearisability checker.
REGISTERS = 3
#: one of them is a variable.
VARIABLE = "register-0"


class Operation(msgspec.Struct):
    """One call of one user. `ended_s` None: no answer, it may have taken effect or still will."""

    user: str
    kind: str
    key: str
    began_s: float
    ended_s: float | None = None
    written: str = ""
    read: str = ""
    index: int = 0
    error: str = ""


class Users:
    """All of them, on one machine without faults; `count` operations in all."""

    def __init__(self, world, servers, node_ids, count):
        self.world = world
        self.servers = servers
        self.node_ids = node_ids
        self.left = count
        self.history = []
        self._machine = world.machine("users")
        self._marks = 0
        self.drained = {}

    def start(self, users):
        self._machine.boot(lambda: self._main(users))

    async def _main(self, users):
        loop = asyncio.get_running_loop()
        await asyncio.wait([loop.create_task(self._use(f"user{number}")) for number in range(users)])
        await CURRENT.get().terminated.wait()

    async def _use(self, name):
        random = self.world.stream(name)
        clients = []
        for server in self.servers:
            client = sim_client(server)
            await client.start()
            clients.append(client)
        while self.left > 0:
            self.left -= 1
            await self._operate(name, random, random.choice(clients))
            await asyncio.sleep(random.expovariate(1.0) * 2.0)

    def write_through(self, server, name):
        """One more user, with a machine of this name, submits a job to this address now."""

        async def main():
            client = sim_client(server)
            await client.start()
            await self._perform(name, self._register, self.world.stream(name), client)
            await CURRENT.get().terminated.wait()

        self.world.machine(name).boot(main)

    async def _operate(self, name, random, client):
        kinds = (
            (30, self._register), (12, self._scale), (8, self._stop), (14, self._read), (16, self._write_register),
            (16, self._read_register), (4, self._drain), (3, self._eligibility), (3, self._stop_alloc),
            (2, self._evaluate), (1, self._collect), (3, self._plan),
        )  # fmt: skip
        [work] = random.choices([work for _, work in kinds], [weight for weight, _ in kinds])
        await self._perform(name, work, random, client)

    async def _perform(self, name, work, random, client):
        key, written, call = work(random)
        operation = Operation(name, work.__name__.strip("_"), key, self.world.loop.time(), written=written)
        self.history.append(operation)
        try:
            answer = await call(client)
            if answer is not None:
                operation.index = answer.index
                operation.read = _mark_of(answer)
        except (DeadlineExceeded, Unavailable) as error:
            operation.error = f"unknown: {error}"
        except EncampError as error:
            operation.error = f"{error.code}: {error}"
            operation.ended_s = self.world.loop.time()
        else:
            operation.ended_s = self.world.loop.time()
        self.world.note(
            name, operation.kind, key, written, "->", operation.index, operation.read, operation.error
        )

    def _mark(self):
        self._marks += 1
        return f"m{self._marks}"

    def _job_id(self, random):
        shape = random.choice(SHAPES)
        return f"{shape}-{random.randrange(1 if shape in ('system', 'port') else 2)}"

    # what they do: each returns (key, what is written, the call)

    def _register(self, random):
        id_, mark = self._job_id(random), self._mark()
        request = api.JobRegisterRequest(job=make_job(random, id_, mark))
        return id_, mark, lambda client: client.call(api.JOB_REGISTER, request)

    def _plan(self, random):
        id_ = self._job_id(random)
        request = api.JobPlanRequest(job=make_job(random, id_, "plan"))
        return id_, "", lambda client: client.call(api.JOB_PLAN, request)

    def _scale(self, random):
        id_, count = self._job_id(random), random.randrange(8)
        request = api.JobScaleRequest(job_id=id_, count=count)
        return id_, str(count), lambda client: client.call(api.JOB_SCALE, request)

    def _stop(self, random):
        id_ = self._job_id(random)
        request = api.JobDeregisterRequest(id=id_, purge=random.random() < 0.2)
        return id_, "stop", lambda client: client.call(api.JOB_DEREGISTER, request)

    def _read(self, random):
        id_ = self._job_id(random)
        return id_, "", lambda client: client.call(api.JOB_GET, api.IdQuery(id=id_))

    def _write_register(self, random):
        id_, mark = f"register-{random.randrange(REGISTERS)}", self._mark()
        if id_ == VARIABLE:
            written = api.VariablePutRequest(path=id_, items={"mark": mark})
            return id_, mark, lambda client: client.call(api.VARIABLE_PUT, written, timeout_s=3.0)
        request = api.JobRegisterRequest(job=make_job(random, id_, mark))
        return id_, mark, lambda client: client.call(api.JOB_REGISTER, request, timeout_s=3.0)

    def _read_register(self, random):
        id_ = f"register-{random.randrange(REGISTERS)}"

        async def read(client):
            if id_ == VARIABLE:
                return await client.call(api.VARIABLE_GET, api.VariableGetRequest(path=id_), timeout_s=3.0)
            try:
                return await client.call(api.JOB_GET, api.IdQuery(id=id_), timeout_s=3.0)
            except NotFound:
                return None

        return id_, "", read

    def _drain(self, random):
        node_id = random.choice(self.node_ids)
        if self.drained.pop(node_id, False):
            request = api.NodeDrainRequest(node_id=node_id, mark_eligible=True)
        else:
            self.drained[node_id] = True
            request = api.NodeDrainRequest(node_id=node_id, drain_spec=api.DrainSpec(deadline_ns=10**10))
        return node_id, "drain", lambda client: client.call(api.NODE_DRAIN, request)

    def _eligibility(self, random):
        node_id, wanted = random.choice(self.node_ids), random.choice(("eligible", "ineligible"))
        request = api.NodeEligibilityRequest(node_id=node_id, eligibility=wanted)
        return node_id, wanted, lambda client: client.call(api.NODE_ELIGIBILITY, request)

    def _stop_alloc(self, random):
        id_ = self._job_id(random)

        async def stop(client):
            found = await client.call(api.ALLOC_LIST, api.AllocListRequest(job=id_))
            running = sorted(one.id for one in found.allocations if one.client_status == "running")
            if not running:
                return found
            return await client.call(api.ALLOC_STOP, api.AllocStopRequest(id=random.choice(running)))

        return id_, "", stop

    def _evaluate(self, random):
        id_ = self._job_id(random)
        request = api.JobEvaluateRequest(id=id_, force_reschedule=True)
        return id_, "", lambda client: client.call(api.JOB_EVALUATE, request)

    def _collect(self, random):
        return "", "", lambda client: client.call(api.SYSTEM_GC, api.Write())

    # for scenarios

    def submit(self, request, method=api.JOB_REGISTER, refusal=""):
        """One more call, made until somebody takes it. `refusal`: words of an error that is expected."""
        self._do(lambda: self._insist(method, request, refusal))

    def toggle_drain(self, node_id):
        """Begin a drain, or end it."""
        request = api.NodeDrainRequest(node_id=node_id, drain_spec=api.DrainSpec(deadline_ns=10**10))
        if self.drained.pop(node_id, False):
            request = api.NodeDrainRequest(node_id=node_id, mark_eligible=True)
        else:
            self.drained[node_id] = True
        self._do(lambda: self._insist(api.NODE_DRAIN, request))

    def _do(self, work):
        process = self._machine.process
        if process is not None:
            self.world.into(process, lambda: self.world.loop.create_task(work()))()

    # at the end

    def settle(self):
        """One more user, who makes all nodes eligible again, so that everything can run."""
        self._machine.kill()
        self._machine.boot(self._undrain)

    async def _undrain(self):
        for node_id in self.node_ids:
            await self._insist(api.NODE_DRAIN, api.NodeDrainRequest(node_id=node_id, mark_eligible=True))
            request = api.NodeEligibilityRequest(node_id=node_id, eligibility="eligible")
            await self._insist(api.NODE_ELIGIBILITY, request)

    async def _insist(self, method, request, refusal=""):
        # known by its identity, it may be sent as often as it takes
        self._marks += 1
        request = WriteIds(f"insisting{self._marks}").sign(request)
        client = sim_client(self.servers)
        await client.start()
        while True:
            try:
                await client.call(method, request)
                break
            except NotFound:
                break  # the node never came
            except Conflict:
                break
            except InvalidInput as error:
                if refusal and refusal in error.message:
                    break
                # a server that has just started may not have heard of the other region yet
                if "there is no region" not in error.message:
                    self.world.violated(f"{method.name} was refused: {error}")
                await asyncio.sleep(0.5)
            except EncampError:
                await asyncio.sleep(0.5)
        await client.close()


def _mark_of(answer):
    if isinstance(answer, api.VariableGetResponse):
        return answer.variable.items["mark"] if answer.variable is not None else ""
    job = getattr(answer, "job", None)
    return job.meta.get("mark", "") if job is not None else ""
