"""A process that may open few files: connections beyond its means are refused, and it lives."""

import subprocess
import sys
import textwrap

from tests import ROOT

CHILD = """
    import asyncio, os, resource, socket

    from daemon.api import catalog as api
    from daemon.rpc.address import parse_address
    from daemon.rpc.client import Client
    from daemon.rpc.dispatch import Dispatcher
    from daemon.rpc.transport.listener import Listener
    from daemon.rpc.transport.preauth_limit import files_for_others

    async def leader(request, caller):
        return api.LeaderResponse(leader="here")

    async def ask(address):
        client = Client([parse_address(address)])
        await client.start()
        try:
            return (await client.call(api.STATUS_LEADER, api.Query(), timeout_s=10)).leader
        finally:
            await client.close()

    async def main():
        dispatcher = Dispatcher()
        dispatcher.serve(api.STATUS_LEADER, leader)
        listener = Listener(dispatcher)
        port = int((await listener.start(parse_address("tcp://127.0.0.1:0"))).rpartition(":")[2])
        crowd = await asyncio.create_subprocess_exec("python3", "-c", CROWD, str(port), stdout=-1, stdin=-1)
        resource.setrlimit(resource.RLIMIT_NOFILE, (96, 96))
        crowd.stdin.write(b"go\\n")
        assert await crowd.stdout.readline()
        # ZeroMQ closes a refused connection in its own thread, after the peer has seen the end
        while any(os.path.lexists(f"/proc/self/fd/{fd}") for fd in range(files_for_others(), 96)):
            await asyncio.sleep(0.01)
        # what the process needs for itself is still to be had
        for _ in range(3):
            mine = Listener(Dispatcher())
            await mine.start(parse_address("tcp://127.0.0.1:0"))
            await mine.close()
        crowd.stdin.close()
        await crowd.wait()
        print(await ask(listener.address))
        await listener.close()

    CROWD = '''if True:
        import contextlib, socket, sys
        sys.stdin.readline()
        crowd = [socket.create_connection(("127.0.0.1", int(sys.argv[1]))) for _ in range(200)]
        for one in crowd[100:]:
            with contextlib.suppress(ConnectionError):
                while one.recv(100):
                    pass
        print("the last hundred were refused", flush=True)
        sys.stdin.read()
    '''
    asyncio.run(main())
"""


def test_idle_connections_do_not_end_the_process():
    done = subprocess.run(
        [sys.executable, "-c", textwrap.dedent(CHILD)],
        cwd=ROOT,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert (done.returncode, done.stdout) == (0, "here\n"), done.stderr
