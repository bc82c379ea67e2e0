"""`encamp quota ...`: writes, shows and deletes quotas."""

from pathlib import Path

import click

from daemon.api.quotas import QUOTA_GET, QUOTA_PUT, QUOTA_USAGE_GET, QUOTAS
from daemon.api.regions import REGION_LIST
from daemon.cli import resources, spec_file
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.terminal.text import clean
from daemon.cli.views import quotas as view
from daemon.model.base import to_json
from daemon.model.errors import EncampError
from daemon.model.scheduling.quota import QuotaSpec, QuotaUsage
lazy from daemon.cli.job_file import read_file
lazy from daemon.jobspec.quota_file import read_quota

_HCL = """\
name        = "default-quota"
description = "An example of a quota"

# One block for each region; a region without one is unlimited.
limit {
  region = "global"

  # 0, or a missing key, means unlimited. A negative number allows nothing.
  region_limit {
    cpu        = 2500 # MHz
    cores      = 0
    memory     = 1000 # MB
    memory_max = 2000 # MB

    device "nvidia/gpu" {
      count = 1
    }
  }
}
"""
_name_argument = resources.name_argument(QUOTAS)


@command("init", example="encamp quota init\nencamp quota init -json team.json")
@click.argument("file", default="")
@option("-json", "as_json", is_flag=True, help="Write the JSON of the HTTP API instead of HCL.")
def init(file: str, as_json: bool) -> None:
    """Write an example quota specification, spec.hcl by default."""
    path = Path(file or ("spec.json" if as_json else "spec.hcl"))
    text = to_json(read_quota(_HCL, "example"), indent=2).decode() + "\n" if as_json else _HCL
    spec_file.write_example(str(path), text, "quota apply {}", quiet=False)


@command("apply", example="encamp quota apply spec.hcl\nencamp quota apply - < spec.json")
@click.argument("file")
@option(
    "-json", is_flag=True, expose_value=False, help="The file is JSON, which is also detected automatically."
)
@with_session
def apply(session: Session, file: str) -> None:
    """Create or replace a quota. A limit below the usage stops nothing.

    `encamp namespace apply -quota NAME` attaches it to a namespace. `encamp help quotas` explains the file.
    """
    name, data = read_file(file)
    quota = read_quota(data, name)
    known = [each.name for each in session.call(REGION_LIST).regions]
    session.call(QUOTA_PUT, quota=quota)
    session.console.line(f'Successfully applied quota specification "{quota.name}"!')
    for limit in quota.limits:
        if limit.region not in known:
            session.console.warn(
                f"there is no region {limit.region!r}, so its limit has no effect; there are: {', '.join(known)}"
            )


list_ = resources.list_command(
    QUOTAS, view.quotas, "List the quotas. Without quota:read, a token sees those of its namespaces."
)


@command("status", example="encamp quota status team-a")
@_name_argument
@json_option
@with_session
def status(session: Session, name: str, as_json: bool) -> None:
    """Show a quota, its namespaces, and its usage in each region."""
    console, found = session.console, session.call(QUOTA_GET, name=name)
    if as_json:
        console.json(found.quota)
        return
    usages, errors = _usages(session, found.quota)
    console.lines(view.facts(found.quota, found.namespaces))
    console.section("Quota Limits", view.limits(found.quota, usages))
    console.section("Quota Device Limits", view.devices(found.quota, usages))
    for region, error in errors.items():
        console.warn(f"the usage in region {region!r} is unknown: {clean(error)}")


@command("inspect", example="encamp quota inspect team-a\nencamp quota inspect -json team-a > team-a.json")
@_name_argument
@option("-json", "as_json", is_flag=True, help="Print only the specification, as `quota apply` reads it.")
@with_session
def inspect(session: Session, name: str, as_json: bool) -> None:
    """Print a quota and its usage in each region as JSON."""
    quota = session.call(QUOTA_GET, name=name).quota
    if as_json:
        session.console.json(quota)
        return
    usages, errors = _usages(session, quota)
    session.console.json({"Spec": quota, "Usages": usages, "UsageLookupErrors": errors})


def _usages(session: Session, quota: QuotaSpec) -> tuple[dict[str, QuotaUsage], dict[str, str]]:
    """By region: the usage, and for regions that do not tell it, why."""
    usages, errors = {}, {}
    for limit in quota.limits:
        try:
            usages[limit.region] = session.call(QUOTA_USAGE_GET, name=quota.name, region=limit.region).usage
        except EncampError as error:
            errors[limit.region] = error.message
    return usages, errors


delete = resources.delete_command(
    QUOTAS,
    "Delete a quota that no namespace uses.",
    example="team-a",
    done='Successfully deleted quota "{}"!',
)
