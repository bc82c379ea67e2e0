"""start-first and `operator rebalance` on real agents."""

import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from http.client import HTTPConnection

import pytest

from tests.support.harness import wait_for
from tests.support.jobs import service
from tests.system.agents.test_drain_nodes import joined

MIGRATE = 'migrate {\n min_healthy_time = "100ms"\n}\n'
SERVICE = """
shutdown_delay = "3s"
network {
  port "http" {}
}
service {
  name = "web"
  port = "http"
  check {
    type     = "tcp"
    interval = "1s"
    timeout  = "5s"
  }
}
"""


def web(version):
    args = '["-m", "http.server", "-b", "${NOMAD_IP_http}", "${NOMAD_PORT_http}"]'
    text = service(command=sys.executable, args=args, group=MIGRATE + SERVICE, memory=100 + version)
    return text.replace('"100ms"', '"100ms"\n order = "start-first"')


@pytest.mark.long
def test_a_single_instance_is_updated_and_drained_without_a_failed_request(make_agent):
    server, done, answered = make_agent(name="server").start(), threading.Event(), Counter()
    server.run("job", "run", server.job(web(0)), limit_s=60)

    def request():
        while not done.wait(0.05):
            passing = [
                each for each in server.json("service", "info", "-json", "web") if each["Status"] == "passing"
            ]
            connection = HTTPConnection(passing[0]["Address"], passing[0]["Port"], timeout=30)
            connection.request("HEAD", "/")
            assert connection.getresponse().status == 200
            connection.close()
            answered[passing[0]["AllocID"]] += 1

    with ThreadPoolExecutor() as pool:
        requests = pool.submit(request)
        try:
            # on one node, the two run side by side
            server.run("job", "run", server.job(web(1)), limit_s=60)
            joined(make_agent, server, "second")
            server.run("node", "drain", "-enable", "-self", limit_s=60)
            wait_for("a response of the third allocation", lambda: len(answered) == 3 or requests.done())
        finally:
            done.set()
        requests.result()


def test_a_node_that_joins_gets_its_share(make_agent):
    server, words = make_agent(name="server").start(), ("operator", "rebalance")
    server.run("job", "run", server.job(service(count=4, group=MIGRATE, memory=200)), limit_s=60)
    joined(make_agent, server, "second")
    assert "The plan has 2 moves" in server.run("simulate", "-rebalance", "even").stdout
    unasked = server.run(*words, "-even", check=False)
    assert "4 -> 2" in unasked.stdout and "add -yes" in unasked.stderr
    assert "2 of 2 moved" in server.run(*words, "-even", "-yes", limit_s=60).stdout
    assert [*Counter(each["NodeID"] for each in server.running("web")).values()] == [2, 2]
    assert "nothing to move" in server.run(*words, "-even").stdout
    assert "10 moves an hour" in server.run(*words, "-auto").stdout
    assert not server.json(*words, "-no-auto", "-json").get("MovesPerHour")
