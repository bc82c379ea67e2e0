"""The report of an ingress node of version 0.4 or 0.5, as a newer one would make it. Pure."""

from msgspec.structs import replace

from daemon.model.ingress import IngressReport, ProbeResult

_REJECTED_CERTIFICATE = "Caddy rejects the certificate; replace it with one from another tool"


def translated(report: IngressReport) -> IngressReport:
    """Its guesses from open requests are left out, and so are its verdicts about requests that are long past."""
    return replace(
        report,
        error_rates={
            route_id: rate
            for route_id, rate in report.error_rates.items()
            if not (rate.hangs or rate.is_stale)
        },
        failed_probes={
            route_id: dict.fromkeys(addresses, ProbeResult.TIMED_OUT)
            for route_id, addresses in report.hanging.items()
        },
        rejected_certificates=tuple(
            route_id for route_id, text in report.errors.items() if text == _REJECTED_CERTIFICATE
        ),
    )
