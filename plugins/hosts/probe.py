"""A fingerprinter whose plugin runs in a process of its own."""

from typing import ClassVar

from plugins.fingerprint.base import Fingerprinter, ProbeContext, ProbeResult
from plugins.hosts.calls import ProbeFacts, ProbeRequest
from plugins.hosts.channel import ChannelLost, Unexpected, WrongAnswer
from plugins.hosts.hosts import HostedPlugin

_PROBE_S = 9.0
_PATIENCE_S = 5.0


class HostedFingerprinter(Fingerprinter):
    """One fingerprinter of a plugin in another process. `plugins.manager` makes a class of it for each."""

    plugin: ClassVar[HostedPlugin]

    def probe(self, context: ProbeContext) -> ProbeResult:
        """Ask the plugin. Raises RuntimeError or DriverError, which names it."""
        request = ProbeRequest(data_dir=str(context.data_dir), overrides=context.overrides)
        who = f"plugin {self.plugin.process.name!r}"
        try:
            return self.plugin.hosts.wait_for(self.plugin.in_time(self._ask(request)), _PROBE_S)
        except (WrongAnswer, Unexpected) as error:
            raise RuntimeError(f"{who} has a bug: {error}") from error
        except ChannelLost:
            raise RuntimeError(f"{who} exited during a call (`probe`)") from None
        except TimeoutError:
            raise RuntimeError(f"{who} did not respond within {_PROBE_S:g} s (`probe`)") from None

    async def _ask(self, request: ProbeRequest) -> ProbeResult:
        process = self.plugin.process
        if process.channel is None:
            await process.next_change(_PATIENCE_S)
        if process.channel is None:
            raise RuntimeError(f"plugin {process.name!r} {process.problem}")
        found: ProbeResult = await process.channel.call("probe", ProbeResult, self.name, request)
        return found


def hosted_fingerprinter(plugin: HostedPlugin, facts: ProbeFacts) -> type[HostedFingerprinter]:
    """The class for one fingerprinter of a plugin."""
    fields = {"name": facts.name, "period_s": facts.period_s, "plugin": plugin}
    return type("HostedFingerprinter", (HostedFingerprinter,), fields)
