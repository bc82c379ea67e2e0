"""The settings of the `telemetry` block. Pure."""

import msgspec


class TelemetrySettings(msgspec.Struct, frozen=True, kw_only=True):
    """Metrics for Prometheus."""

    #: serve them at `http://ADDRESS:PORT/v1/metrics`; the port is `ports.http`.
    prometheus_metrics: bool = False
    #: IP address to serve them at. Without `require_token`, whoever reaches it can read them.
    address: str = "127.0.0.1"
    #: include cpu, memory and restarts of each task.
    publish_allocation_metrics: bool = True
    #: the servers judge a request for metrics like any other.
    require_token: bool = False
    #: a request that does not ask for text gets Nomad's JSON.
    default_to_json: bool = False
