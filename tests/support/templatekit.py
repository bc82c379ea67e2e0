"""Tasks with templates, and a server whose data the templates read."""

from contextlib import asynccontextmanager

from daemon.aio.signal import Signal
from daemon.api.templates import Found, RestartSlotResponse, SourceKind, SourcesResponse, TokensResponse
from daemon.model.policies import SECOND, RestartPolicy
from daemon.model.security.variable import Variable
from daemon.model.template import Template, TemplateWait
from tests.support.nodekit import Server, make_job, make_task, running

SOON = TemplateWait(min_ns=SECOND // 50, max_ns=SECOND)


class Sources(Server):
    """Answers what templates ask for, from two dicts."""

    def __init__(self):
        super().__init__()
        self.variables = {}
        self.instances = {}
        self.changed = Signal()
        self.asked = []
        self.signed = 0
        self.may_restart = True

    def write(self, path, **items):
        self.variables[path] = items
        self.changed.notify()

    async def on_Node_ReadSources(self, request):
        self.asked.append(request.wants)
        while all(want.known_index >= self.changed.value for want in request.wants):
            await self.changed.wait_past(self.changed.value)
        return SourcesResponse(found=tuple(map(self.found, range(len(request.wants)), request.wants)))

    async def on_Node_SignIdentities(self, request):
        self.signed += 1
        return TokensResponse(tokens={name: f"{name}-token-{self.signed}" for name in ("default", "vault")})

    async def on_Node_TakeTurn(self, request):
        return RestartSlotResponse(may_restart=self.may_restart)

    def found(self, at, want):
        index = self.changed.value
        if want.kind == SourceKind.SERVICE:
            return Found(at=at, index=index, instances=self.instances.get(want.name, ()))
        rows = [path for path in self.variables if path == want.name]
        return Found(
            at=at,
            index=index,
            variables=tuple(Variable(path=path, items=self.variables[path]) for path in rows),
        )


def template(data, destination="local/file", **facts):
    facts = {"splay_ns": 0, "wait": SOON, **facts}
    return Template(data=data, destination=destination, **facts)


VARIABLE = '{{ with nomadVar "nomad/jobs/job" }}{{ .word }}{{ end }}'


def events(server, alloc, kind="Template"):
    state = server.allocs[alloc].task_states.get("web")
    return [event.display_message for event in state.events if event.type == kind] if state else []


NEVER = RestartPolicy(attempts=0, interval_ns=SECOND, delay_ns=0, mode="fail")


def sources(word="one"):
    server = Sources()
    server.write("nomad/jobs/job", word=word)
    server.write("other", word="first")
    return server


@asynccontextmanager
async def started(tmp_path, server, *templates, **task):
    async with running(tmp_path, server) as agent:
        alloc = server.place(make_job(make_task(templates=templates, **task), restart_policy=NEVER))
        await server.status(alloc, "running")
        yield agent, alloc, agent.config.alloc_path / alloc / "web"


def restarts(server, alloc):
    """How often it has started again."""
    return len(events(server, alloc, "Started")) - 1
