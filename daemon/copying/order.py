"""What the agent tells the process that copies. Pure."""

import msgspec

from plugins.common import TaskView


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """`path`, `is_upload` and `name` are those of the request."""

    view: TaskView
    path: str
    is_upload: bool
    name: str
    chunk_bytes: int
