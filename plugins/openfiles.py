"""The limit on open files: raises it for our own processes, and gives tasks the original limit.

The supervisor imports this module: keep it small. The kernel keeps this limit finite, so limits can be compared.
"""

import resource

_KIND = resource.RLIMIT_NOFILE
#: the (soft, hard) limit with which this process was started. Import this module before the limit is raised.
GIVEN = resource.getrlimit(_KIND)


def raise_own(most: int) -> int:
    """Raise the limit to `most`, beyond the hard limit if this is allowed. Returns the new limit."""
    soft, hard = resource.getrlimit(_KIND)
    if soft < most:
        try:
            resource.setrlimit(_KIND, (most, max(most, hard)))
        except ValueError, OSError:  # only root may exceed the hard limit
            resource.setrlimit(_KIND, (min(most, hard), hard))
    return resource.getrlimit(_KIND)[0]


def share_own(pid: int) -> None:
    """Raise the limit of another process of ours to that of this process, if it is lower and this is allowed."""
    own = resource.getrlimit(_KIND)
    try:
        soft, hard = resource.prlimit(pid, _KIND)
        if hard < own[1]:
            resource.prlimit(pid, _KIND, own)
        elif soft < own[0]:
            resource.prlimit(pid, _KIND, (own[0], hard))
    except ValueError, OSError:
        pass  # the process has just ended, or only root may do this


def give(limits: tuple[int, int]) -> None:
    """Set these limits for the current process, up to its hard limit."""
    hard = resource.getrlimit(_KIND)[1]
    resource.setrlimit(_KIND, (min(limits[0], hard), min(limits[1], hard)))
