"""Sorts the violations of a run into known failures and unknown ones, and puts them into words."""

from tests.support import known_failures

KNOWN = [entry for entry in known_failures.load() if entry.plan]


def unknown_violations(report):
    """All that fails the run, in words. A broken invariant is never a known failure."""
    unexplained = known_failures.unexplained(report.broken_guarantees, KNOWN)
    return report.violations + [_describe(violation) for violation in unexplained]


def known_faults(report):
    """The known faults that the run shows."""
    return [entry.fault for entry in KNOWN if any(map(entry.explains, report.broken_guarantees))]


def verdict(report):
    """A line about the run, and then each violation."""
    unknown = unknown_violations(report)
    lines = []
    for violation in report.broken_guarantees:
        faults = [entry.fault for entry in KNOWN if entry.explains(violation)]
        if faults:
            lines.append(f"  known: {_describe(violation)}\n    {faults[0]}")
    outcome = "nothing is wrong"
    if lines or unknown:
        outcome = f"{len(lines)} known and {len(unknown)} unknown violations"
    lines += [f"  UNKNOWN: {violation}" for violation in unknown]
    head = (
        f"seed {report.seed}: {report.virtual_s:.0f} virtual seconds, {report.entries} entries, "
        f"{report.operations} operations, {report.faults} faults: {outcome}"
    )
    return "\n".join([head, *lines])


def _describe(violation):
    during = ", ".join(sorted(violation.during)) or "nothing"
    return (
        f"at {violation.time_s:.0f} s, guarantee {violation.guarantee}, {violation.check} of {violation.subject}: "
        f"{violation.message}; during {during}"
    )
