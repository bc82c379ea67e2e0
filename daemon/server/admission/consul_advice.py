"""Warns about a job that seems to need Consul's names or API where no node serves them. Pure."""

import re
from collections.abc import Iterable

import msgspec

from daemon.model.job import Job
from daemon.model.networking.consul import NAMESPACES_ATTRIBUTE
from daemon.model.node import Node
from daemon.server.submission import Submission

#: names, the port of the API, and the settings with which Traefik, Prometheus and Fabio use it.
_SIGNS = re.compile(
    rb"\.(?:service|node)(?:\.[\w-]{1,63})?\.consul\b|:8500\b|consul_?catalog|consul_sd_configs|fabiolb/"
)


def consul_warnings(job: Job, nodes: Iterable[Node]) -> tuple[str, ...]:
    """What the job's submitter should know."""
    text = msgspec.json.encode(job.task_groups).lower()
    # the regular expression is much slower than these searches
    sign = _SIGNS.search(text) if b"consul" in text or b":8500" in text or b"fabiolb" in text else None
    offers = job.namespace != "default" and any(
        service.provider == "consul" for group in job.task_groups for service in group.all_services
    )
    if not sign and not offers:
        return ()
    shown = {
        each for node in nodes for each in node.attributes.get(NAMESPACES_ATTRIBUTE, "").split(",") if each
    }
    if sign and not shown:
        return (
            f'the job seems to need Consul (it contains "{sign[0].decode()}"), and no node serves Consul\'s names and '
            "API; unless a real Consul runs there, set `consul { serve = true }` on the nodes (`encamp help consul`)",
        )
    if offers and shown and job.namespace not in shown:
        return (
            f"the services of this job are not in Consul's names and API; add {job.namespace!r} to "
            "`consul { namespaces }` on the nodes (`encamp help consul`)",
        )
    return ()


def warn_of_missing_consul(submission: Submission) -> tuple[str, ...]:
    """A step of admission."""
    return consul_warnings(submission.job, submission.state.nodes())
