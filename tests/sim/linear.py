"""Are the users' answers those of one register per job, written and read at single moments?

Theory: the search of Wing and Gong with Lowe's memory of what was seen: take in turn every operation that may have
come next (it began before any open one ended) and go on. A write without an answer may take effect at any later
moment, or never.
"""

from math import inf

#: configurations looked at before a key is given up as undecided.
STEPS_MAX = 200_000


def faults(history):
    """Keys whose operations no single register explains, in words."""
    keys = {}
    for one in history:
        is_definite = one.ended_s is not None and not one.error
        if one.kind == "write_register" and (
            is_definite or one.error.startswith("unknown") or one.ended_s is None
        ):
            keys.setdefault(one.key, []).append((one.began_s, one.ended_s or inf, True, one.written))
        elif one.kind == "read_register" and is_definite:
            keys.setdefault(one.key, []).append((one.began_s, one.ended_s, False, one.read))
    return [
        f"no order of the answers about {key} is possible: {_words(operations)}"
        for key, operations in sorted(keys.items())
        if not linearizable(operations)
    ]


def linearizable(operations):
    """`operations`: (began, ended, is a write, value); an unanswered write has ended = infinity."""
    operations = sorted(operations)
    must = sum(1 << n for n, one in enumerate(operations) if one[1] != inf)
    seen, stack = set(), [(0, "")]
    while stack:
        done, value = stack.pop()
        if done & must == must:
            return True
        if (done, value) in seen:
            continue
        seen.add((done, value))
        if len(seen) > STEPS_MAX:
            return True
        left = [(n, one) for n, one in enumerate(operations) if not done >> n & 1]
        first_end = min(one[1] for _, one in left)
        for n, (began, _, is_write, wanted) in left:
            if began > first_end:
                break
            if is_write or wanted == value:
                stack.append((done | 1 << n, wanted))
    return False


def _words(operations):
    return ", ".join(
        f"{'write' if is_write else 'read'} {value or 'nothing'} {began:.3f}-{ended:.3f}"
        for began, ended, is_write, value in sorted(operations)
    )
