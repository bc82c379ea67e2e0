"""A server that knows some services, for tests of the node's DNS responder."""

import dns.asyncquery
import dns.flags
import dns.message
import dns.opcode
import dns.rcode
import dns.rrset

from daemon.api.templates import Found, SourcesResponse
from daemon.model.networking.service import Health, ServiceInstance
from tests.support.nodekit import Server


def instance(address, port=80, **facts):
    return ServiceInstance(id=address, service_name="web", address=address, port=port, **facts)


WEB = (
    instance("10.0.0.1", tags=("v1.2",), status=Health.PASSING),
    instance("fd00::2", 81, tags=("Blue",)),
    instance("db.example", 82),
    instance("no..name"),
    instance("10.0.0.3", status=Health.FAILING, tags=("sick",)),
    instance("10.0.0.4", status=Health.PENDING),
)


def told(answer):
    return [str(each) for records in answer.answer for each in records] or dns.rcode.to_text(answer.rcode())


class Knowing(Server):
    """A server that knows the service `web`."""

    def __init__(self):
        super().__init__()
        self.asked, self.version, self.web = 0, 1, WEB

    async def on_Node_ReadSources(self, request):
        self.asked += 1
        [want] = request.wants
        found = Found(at=0, index=self.version, instances=self.web if want.name == "web" else ())
        return SourcesResponse(found=(found,) if self.version > want.known_index else ())
