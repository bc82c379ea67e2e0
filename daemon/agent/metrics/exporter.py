"""The metrics in the text format of Prometheus, written by its own client library."""

from collections.abc import Iterable

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import generate_latest
from prometheus_client.registry import Collector

from daemon.agent.metrics.gather import by_name
from daemon.agent.metrics.names import METRICS
from daemon.agent.metrics.names import Metric as About
from daemon.api.agent import Figure


def families(figures: Iterable[Figure]) -> Iterable[Metric]:
    """The figures as Prometheus' library wants them."""
    for name, found in by_name(figures).items():
        about = METRICS.get(name) or About(
            "gauge", "Nomad's name for a metric of encamp", tuple(found[0].labels)
        )
        kind = CounterMetricFamily if about.kind == "counter" else GaugeMetricFamily
        family = kind(name.replace(".", "_"), about.help, labels=about.labels)
        for each in found:
            family.add_metric([each.labels[label] for label in about.labels], each.value)
        yield family


class _Figures(Collector):
    def __init__(self, figures: Iterable[Figure]) -> None:
        self._figures = figures

    def collect(self) -> Iterable[Metric]:
        return families(self._figures)


def text_of(figures: Iterable[Figure]) -> str:
    """The figures in Prometheus' text format."""
    return generate_latest(_Figures(figures)).decode()
