"""Errors, distinguished by what the caller can do next. Pure."""


class GossipError(Exception):
    """Base class of all errors that this package raises on purpose."""


class ConfigError(GossipError):
    """The configuration is not valid; the text names the fields. Fix it and start again."""


class DecodeError(GossipError):
    """Invalid bytes from the network. Decoders raise no other error.

    `reason` is one of a few fixed words; the errors are counted under it.
    """

    def __init__(self, reason: str, detail: str = "") -> None:
        super().__init__(f"{reason}: {detail}" if detail else reason)
        self.reason = reason


class TooLarge(GossipError):
    """Tags, an event, a query or a reply are larger than allowed. Make them smaller."""


class Refused(GossipError):
    """The member refuses a request, and nothing has changed; the text says why, and what to do instead."""


class Busy(GossipError):
    """Too much waits to be sent to the other members. Nothing was sent: wait a moment, and try again."""


class JoinFailed(GossipError):
    """No address could be joined; `failures` maps each address to its reason. Retry, or use other addresses.

    `found` says what was there instead, when a wait for other members has ended.
    """

    def __init__(self, failures: dict[str, str], found: str = "") -> None:
        told = (
            "; ".join(f"{address}: {reason}" for address, reason in failures.items())
            or "no address was given"
        )
        if found:
            told = f"{found}; {told}" if failures else found
        super().__init__(f"could not join: {told}")
        self.failures = failures


class NotRunning(GossipError):
    """The member has not been started, has left or was stopped. Create a new Gossip."""


class KeyringError(GossipError):
    """A key is malformed, unknown, or must not be removed. The text says which."""


class RotationIncomplete(KeyringError):
    """Not every member has confirmed a step of a key rotation; `missing` maps names to reasons.

    No further step was started. Bring the members back (or force them to leave), and run the same step again.
    """

    def __init__(self, step: str, missing: dict[str, str]) -> None:
        told = "; ".join(f"{name}: {reason}" for name, reason in missing.items())
        super().__init__(f"key rotation stopped at {step!r}; not confirmed by {told}")
        self.step = step
        self.missing = missing
