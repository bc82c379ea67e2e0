"""Words an exception for alerts and for `cluster status`, which more people read than an agent's log. Pure."""

from daemon.model.errors import EncampError, InvariantBroken


def without_secrets(error: BaseException) -> str:
    """An error that was written for people as it is. Any other may quote data, so only its type and place."""
    if isinstance(error, EncampError | OSError) and not isinstance(error, InvariantBroken):
        return str(error)
    trace = error.__traceback__
    place = ""
    while trace is not None:
        module = trace.tb_frame.f_globals.get("__name__", "")
        if module != EncampError.__module__:
            place = f" in {module}, line {trace.tb_lineno}"
        trace = trace.tb_next
    return f"{type(error).__name__}{place}"
