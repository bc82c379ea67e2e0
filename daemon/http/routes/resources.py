"""The routes of plain resources: the body and the answer are the object itself, as in Nomad's routes."""

from daemon.api.resource import payload_field
from daemon.api.resources import PLAIN_RESOURCES
from daemon.http.route import serve

for _each in PLAIN_RESOURCES:
    _noun, _missing = _each.noun, f"{_each.noun} not found"
    serve(_each.list, summary=f"The {_each.plural}.", answer=payload_field(_each.list.response))
    serve(_each.get, summary=f"One {_noun}.", answer=payload_field(_each.get.response), missing=_missing)
    serve(
        _each.put,
        summary=f"Create or replace one {_noun}.",
        body=payload_field(_each.put.request),
        answer=None,
    )
    serve(_each.delete, summary=f"Delete one {_noun}.", answer=None, missing=_missing)
