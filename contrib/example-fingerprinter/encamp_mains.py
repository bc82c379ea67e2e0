"""The fingerprinter mains: tells whether a machine has mains power, so that heavy jobs can stay off a battery."""

from encamp import Fingerprinter, ProbeContext, ProbeResult, hookimpl


class Mains(Fingerprinter):
    """Reads the kernel's list of power supplies. A machine without any has mains power."""

    name = "mains"
    period_s = 30

    def probe(self, context: ProbeContext) -> ProbeResult:
        """One look."""
        supplies = (context.sys / "class/power_supply").glob("*/online")
        found = [path.read_text().strip() == "1" for path in supplies]
        return ProbeResult(attributes={"power.mains": "true" if any(found) or not found else "false"})


@hookimpl
def encamp_fingerprinters() -> list[type[Mains]]:
    """What encamp asks for."""
    return [Mains]
