"""Names signals in messages. Pure."""

from signal import Signals


def signal_text(number: int) -> str:
    """Such as "signal 7 (SIGBUS)"."""
    try:
        return f"signal {number} ({Signals(number).name})"
    except ValueError:
        # real-time signals have no names
        return f"signal {number}"
