"""`encamp acl policy ...`, `encamp acl role ...` and `encamp acl check`."""

import click
from click.core import ParameterSource
from msgspec.structs import replace

from daemon.api import acl as api
from daemon.cli import resources
from daemon.cli.connection.session import Session
from daemon.cli.connection.with_session import with_session
from daemon.cli.framework import command, json_option, option
from daemon.cli.lookup import complete
from daemon.cli.terminal.text import first_of
from daemon.cli.views import acl as view
from daemon.model.errors import InvalidInput
from daemon.model.security.acl import AclRole, Link, Policy, Workload
lazy from daemon.cli.job_file import read_file
lazy from daemon.jobspec.policy_file import read_policy
lazy from daemon.jobspec.read import decode_text

_USERS_MAX = 10
_description_option = option("-description", metavar="TEXT", help="A human-readable description.")
_policies_option = option(
    "-policy", "policies", multiple=True, metavar="NAME", help="A policy of the role. Can be repeated."
)


@command(
    "apply",
    example="encamp acl policy apply shop shop.policy.hcl\n"
    "encamp acl policy apply -namespace shop -job backup reader reader.policy.hcl",
)
@resources.name_argument(api.POLICIES)
@click.argument("file", type=click.Path(allow_dash=True))
@_description_option
@option("-job", default="", metavar="ID", help="Attach the policy to the tasks of this job.")
@option("-group", default="", metavar="NAME", help="Attach the policy to only this group of the job.")
@option("-task", default="", metavar="NAME", help="Attach the policy to only this task of the group.")
@with_session
def apply(
    session: Session, name: str, file: str, description: str | None, job: str, group: str, task: str
) -> None:
    """Create or replace a policy with the rules in FILE; `-` reads them from stdin.

    With -namespace and no -job, the policy is attached to all jobs of that namespace. Requests without a token have the
    policy named `anonymous`.
    """
    shown_name, data = read_file(file)
    # the servers check it too, but do not know the name of the file
    read_policy(data, shown_name)
    # a namespace from the environment must not give its jobs any rights
    ctx = click.get_current_context()
    has_namespace, has_global = (
        each.get_parameter_source("namespace") is ParameterSource.COMMANDLINE
        for each in (ctx, ctx.find_root())
    )
    attached = None
    if has_namespace or job or group or task:
        attached = Workload(
            namespace=session.settings.namespace or "default", job_id=job, group=group, task=task
        )
    elif has_global:
        session.console.warn(
            "the policy is attached to no namespace; for that, write -namespace after `apply`"
        )
    rules = decode_text(data, shown_name)[0].text
    session.call(
        api.POLICY_PUT, policy=Policy(name=name, description=description or "", rules=rules, job_acl=attached)
    )
    session.console.line(
        f'Wrote the ACL policy "{name}"' + (f", attached to {attached}." if attached else ".")
    )


@command("delete", example="encamp acl policy delete shop")
@resources.name_argument(api.POLICIES)
@with_session
def delete(session: Session, name: str) -> None:
    """Delete a policy. Tokens with this policy lose its permissions immediately."""
    session.call(api.POLICY_DELETE, name=name)
    session.console.line(f'Deleted the ACL policy "{name}".')
    roles, tokens = resources.all_of(session, api.ROLES), resources.all_of(session, api.TOKENS)
    users = [f"role {each.name}" for each in roles if any(link.name == name for link in each.policies)]
    users += [f"token {each.accessor_id[:8]}" for each in tokens if name in each.policies]
    if users:
        session.console.warn(
            f"a new policy of this name would apply to those that still list it: {first_of(users, _USERS_MAX)}"
        )


@command("info", example="encamp acl policy info shop")
@resources.name_argument(api.POLICIES)
@json_option
@with_session
def info(session: Session, name: str, as_json: bool) -> None:
    """Show a policy with its rules."""
    session.show(session.call(api.POLICY_GET, name=name).policy, view.policy_lines, as_json=as_json)


list_ = resources.list_command(
    api.POLICIES, view.policy_list, "List the policies. A client token sees only its own."
)


@command("self", example="encamp acl policy self")
@json_option
@with_session
def self_(session: Session, as_json: bool) -> None:
    """List the policies of the token in use, which may be a task's identity."""
    rows = api.POLICIES.rows(session.pages(api.POLICY_SELF))
    session.show(rows, view.policy_list, as_json=as_json)


@command("create", example="encamp acl role create -name shop-developers -policy shop -policy nodes")
@option("-name", required=True, metavar="NAME", help="The name of the role.")
@_description_option
@_policies_option
@json_option
@with_session
def create_role(
    session: Session, name: str, description: str | None, policies: tuple[str, ...], as_json: bool
) -> None:
    """Create a role: a named set of policies for tokens."""
    role = AclRole(
        name=name, description=description or "", policies=tuple(Link(name=each) for each in policies)
    )
    session.show(session.call(api.ROLE_PUT, role=role).role, view.role_lines, as_json=as_json)


@command("update", example="encamp acl role update -policy logs shop-developers")
@click.argument("role", shell_complete=complete.names(api.ROLES))
@option("-name", metavar="NAME", help="A new name.")
@_description_option
@_policies_option
@option("-no-merge", is_flag=True, help="Replace the role; by default, policies are added to it.")
@json_option
@with_session
def update_role(
    session: Session,
    role: str,
    name: str | None,
    description: str | None,
    policies: tuple[str, ...],
    no_merge: bool,
    as_json: bool,
) -> None:
    """Change a role. ROLE is its id or its name."""
    if name is None and description is None and not policies:
        raise InvalidInput("nothing would change: give -name, -description or -policy")
    found = _role(session, role)
    kept = replace(found, description="", policies=()) if no_merge else found
    changed = replace(
        kept,
        name=name or found.name,
        description=kept.description if description is None else description,
        policies=(*kept.policies, *(Link(name=each) for each in policies)),
    )
    session.show(session.call(api.ROLE_PUT, role=changed).role, view.role_lines, as_json=as_json)


@command("delete", example="encamp acl role delete shop-developers")
@click.argument("role", shell_complete=complete.names(api.ROLES))
@with_session
def delete_role(session: Session, role: str) -> None:
    """Delete a role, by its id or its name. Tokens with this role lose its policies immediately."""
    found = _role(session, role)
    session.call(api.ROLE_DELETE, id=found.id)
    session.console.line(f'Deleted the ACL role "{found.name}".')


@command("info", example="encamp acl role info shop-developers")
@click.argument("role", shell_complete=complete.names(api.ROLES))
@option("-by-name", is_flag=True, help="Take ROLE as a name, even if it looks like an id.")
@json_option
@with_session
def role_info(session: Session, role: str, by_name: bool, as_json: bool) -> None:
    """Show a role, by its id or its name."""
    session.show(_role(session, role, by_name=by_name), view.role_lines, as_json=as_json)


list_roles = resources.list_command(
    api.ROLES, view.role_list, "List the roles. A client token sees only its own."
)


def _role(session: Session, text: str, *, by_name: bool = False) -> AclRole:
    if by_name or [len(part) for part in text.split("-")] != [8, 4, 4, 4, 12]:
        return session.call(api.ROLE_GET_BY_NAME, name=text).role
    return session.call(api.ROLE_GET, id=text).role


@command(
    "check",
    example="encamp acl check -token $SECRET -namespace shop Job.Register\n"
    "encamp acl check -token $SECRET -namespace shop Variables.Read nomad/jobs/web\nencamp acl check -token $SECRET",
)
@click.argument("operation", default="")
@click.argument("name", default="")
@json_option
@with_session
def check(session: Session, operation: str, name: str, as_json: bool) -> int:
    """Check whether a token may do something, and by which rule. Exits with 2 if it may not.

    OPERATION is a name such as Job.Register, or a capability such as read-logs; without one, all operations are listed.
    NAME is the path of a variable, or the name of a node pool or host volume.
    """
    answer = session.call(api.ACL_CHECK, operation=operation, name=name)
    session.show(answer, view.verdicts, as_json=as_json)
    return 2 if operation and not all(each.allowed for each in answer.verdicts) else 0
