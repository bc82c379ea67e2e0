"""The agent's `plugin "nvidia-gpu" { config { ... } }` block. Pure."""

import msgspec

from plugins.configblock import Problems
from plugins.docker_driver.units import duration_s


class NvidiaSettings(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The whole plugin block."""

    #: Offer the node's NVIDIA GPUs to jobs.
    enabled: bool = True
    #: Ids, or prefixes of ids, of GPUs that jobs do not get.
    ignored_gpu_ids: tuple[str, ...] = ()
    #: How often the plugin checks the GPUs; at least 1s.
    fingerprint_period: str = "1m"

    def problems(self) -> Problems:
        """A period that is not valid, and empty ids, which would match all GPUs."""
        found: Problems = []
        try:
            if duration_s(self.fingerprint_period) < 1:
                found.append(
                    ("fingerprint_period", f"must be at least 1s, found {self.fingerprint_period!r}")
                )
        except ValueError as error:
            found.append(("fingerprint_period", str(error)))
        if "" in self.ignored_gpu_ids:
            found.append(("ignored_gpu_ids", "expected ids such as GPU-fef8089b, found an empty one"))
        return found
