"""Who may say what about a node."""

from daemon.cli.views.nodes import plugin_problems
from daemon.node import fingerprint
from daemon.node.fingerprint import joined
from plugins.fingerprint.base import Fingerprinter, ProbeResult
from tests.support.nodekit import Server, running, until


def test_plugins_of_others_add_and_replace_only_what_they_may():
    parts = [
        (True, {"cpu.arch": "amd64", "os.name": "debian"}),
        (False, {"cpu.arch": "z80", "os.name": "cp/m", "power.mains": "true"}),
    ]
    for order in (parts, parts[::-1]):
        assert joined(order, ()) == {"cpu.arch": "amd64", "os.name": "debian", "power.mains": "true"}
        assert joined(order, ("os.name",)) == {"cpu.arch": "amd64", "os.name": "cp/m", "power.mains": "true"}


async def test_a_probe_that_fails_is_named_on_the_node_and_repeated_until_it_answers(data_dir, monkeypatch):
    monkeypatch.setattr(fingerprint, "_FAILED_PERIOD_S", 0.01)

    class Rack(Fingerprinter):
        name = "rack"
        is_broken = True

        def probe(self, context):
            if self.is_broken:
                raise OSError("no label")
            return ProbeResult(attributes={"rack": "r7"})

    server = Server()
    async with running(data_dir, server, probes=[Rack], refused={"docker": "it is not used"}):
        assert plugin_problems(server.node) == ["it is not used", "fingerprinter rack failed: no label"]
        Rack.is_broken = False
        await until(lambda: server.node.attributes.get("rack") == "r7")
        assert plugin_problems(server.node) == ["it is not used"]
