"""How a task gets its encrypted values, also while the servers are away."""

from daemon.api.allocs import ALLOC_RESTART, AllocRestartRequest
from daemon.api.templates import EncryptedEnvResponse
from daemon.model.errors import NotLeader
from daemon.model.job import Task
from daemon.model.policies import RestartPolicy
from tests.support.nodekit import Server, call_node, make_job, running, until

VALUE = "two\nlines, ${NOMAD_TASK_NAME} and ü"


class WithValues(Server):
    has_leader = True
    asked = 0

    async def on_Node_ReadEncryptedEnv(self, request):
        self.asked += 1
        if not (self.has_leader or request.allow_stale):
            raise NotLeader("no leader")
        return EncryptedEnvResponse(values={"A": VALUE, "EMPTY": ""})


def recorder(file):
    script = f'printf "%s|%s;" "$A" "${{char.dollar}}{{EMPTY-unset}}" >>{file}; exec sleep 999'
    config = {"command": "/bin/sh", "args": ["-c", script]}
    return make_job(Task(name="t", driver="raw_exec", config=config, encrypted_env=("A", "EMPTY")))


async def has_started(file, times):
    await until(lambda: file.exists() and file.read_text() == f"{VALUE}|;" * times, "the exact values")


async def test_a_restart_needs_no_server(data_dir, tmp_path):
    server, file = WithValues(), tmp_path / "seen"
    async with running(data_dir, server, raw_exec=True) as agent:
        alloc_id = server.place(recorder(file))
        await server.status(alloc_id, "running")
        await has_started(file, 1)
        await call_node(agent, ALLOC_RESTART.name, AllocRestartRequest(id=alloc_id))
        await has_started(file, 2)
    assert server.asked == 1


async def test_a_server_without_a_leader_may_send_them(data_dir, tmp_path):
    server, file = WithValues(), tmp_path / "seen"
    server.has_leader = False
    async with running(data_dir, server, raw_exec=True):
        server.place(recorder(file))
        await has_started(file, 1)


async def test_the_quote_of_a_failure_has_no_value(data_dir):
    server = WithValues()
    config = {"command": "/bin/sh", "args": ["-c", 'echo "refused: $A" >&2; exit 1']}
    policy = RestartPolicy(attempts=0, mode="fail")
    task = Task(
        name="t", driver="raw_exec", config=config, encrypted_env=("A", "EMPTY"), restart_policy=policy
    )
    async with running(data_dir, server, raw_exec=True):
        reported = repr(await server.status(server.place(make_job(task)), "failed"))
    assert "refused: [secret]" in reported and "lines," not in reported
