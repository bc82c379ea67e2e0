"""An agent survives an unexpected exception, but a test does not, unless it has the marker `planted_errors`."""

import logging
import pkgutil
import re
from contextlib import contextmanager

_IN_LOG = re.compile(r"^.*internal error in .*; it will be retried$", re.MULTILINE)
_AGENT_LOGS = ("*/agent.log", "*/*/agent.log")


class _Collector(logging.Handler):
    def __init__(self):
        super().__init__()
        self.addFilter(logging.Filter("encamp.faults"))
        self.lines = []

    def emit(self, record):
        self.lines.append(self.format(record))


@contextmanager
def faults_in_process():
    """The faults that are logged in the block. A simulation replaces this handler by its own."""
    collector = _Collector()
    logging.getLogger().addHandler(collector)
    try:
        yield collector.lines
    finally:
        logging.getLogger().removeHandler(collector)


def faults_of_agents(folder):
    """The faults in the logs of the real agents below this folder."""
    logs = (path for pattern in _AGENT_LOGS for path in folder.glob(pattern))
    return [f"{log}: {line}" for log in logs for line in _IN_LOG.findall(log.read_text(errors="replace"))]


def plant(monkeypatch, target, word="poison"):
    """Make a function raise when its arguments mention the word. Returns a list that gets an entry each time."""
    real = pkgutil.resolve_name(target)
    calls = []

    def planted(*args, **kwargs):
        if word in repr((args, kwargs)):
            calls.append(args)
            raise ValueError("hush, a secret")
        return real(*args, **kwargs)

    monkeypatch.setattr(target, planted)
    return calls
