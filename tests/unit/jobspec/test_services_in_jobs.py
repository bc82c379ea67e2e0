"""Services and checks in job files: what is accepted, what is refused, and what one reads then."""

import pytest

from daemon.jobspec.parse import parse_job
from daemon.model.policies import SECOND
from tests.support.casekit import read, said

CHECK = """service {{
  name = "a"
  port = "http"
  check {{
    {keys}
  }}
}}"""
GOOD = 'type = "http"\npath = "/x"\ninterval = "5s"\ntimeout = "2s"'


def check(keys):
    return said(CHECK.format(keys=keys))


def test_names_and_defaults_are_filled_in():
    job, found = read(
        'service { port = "http" }\nservice { name = "x-${TASKGROUP}" }\n' + CHECK.format(keys=GOOD),
        'service { port = "admin" }\nservice { name = "${JOB}-${TASK}" }\nservice { name = "${BASE}" }',
    )
    group = job.task_groups[0]
    assert found == []
    assert [each.name for each in group.services] == ["shop-web", "x-web", "a"]
    assert [each.name for each in group.tasks[0].services] == [
        "shop-web-server",
        "shop-server",
        "shop-web-server",
    ]
    only = group.services[2].checks[0]
    assert (only.name, only.interval_ns, only.method) == ('service: "a" check', 5 * SECOND, "GET")


def test_a_service_gives_its_checks_what_they_lack():
    job, _ = read(
        """service {
  port = "http"
  on_update = "require_healthy"
  check_restart { limit = 3 }
  check {
    type = "TCP"
    interval = "5s"
    timeout = "2s"
  }
  check {
    type = "http"
    path = "/"
    interval = "5s"
    timeout = "2s"
    on_update = "ignore"
    header { X-A = ["1", "2"] }
    check_restart { limit = 0 }
  }
}"""
    )
    first, second = job.task_groups[0].services[0].checks
    assert (first.type, first.may_fail, first.check_restart.limit) == ("tcp", False, 3)
    assert (second.may_fail, second.check_restart.limit, second.header) == (True, 0, {"X-A": ("1", "2")})


def test_two_services_of_one_name_and_port_are_refused_but_not_on_two_ports():
    both = 'service {{ name = "a" port = "{}" }}\nservice {{ name = "a" port = "{}" }}'
    assert "given twice" in said(both.format("http", "http"))
    assert said(both.format("http", "admin")) == ""
    assert said('service { name = "a" port = "http" }', 'service { name = "a" port = "http" }') == ""


@pytest.mark.parametrize("where", ["group", "task"])
def test_a_port_that_the_group_does_not_have_is_refused_at_once(where):
    assert 'no port "nosuch"' in said(**{where: 'service { port = "nosuch" }'})


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        ('provider = "etcd"', "provider cannot be"),
        ('address_mode = "alloc"', "its own network namespace"),
        ('address_mode = "driver"', "address_mode"),
        ('address = "0.0.0.0"', "clients cannot connect"),
        ('address = "10.0.0.1"\naddress_mode = "host"', "address can be set only with"),
        ('name = "-bad"', "is not a valid service name"),
        ('name = "under_score"', "is not a valid service name"),
        ("connect { native = true }", "not supported"),
        ("weights { passing = 3 }", "no effect"),
    ],
    ids=[
        "an unknown provider",
        "an address in a network of its own",
        "the address of a task in a group",
        "an address to which nobody can connect",
        "an address of its own and a mode",
        "a name that begins with a dash",
        "a name with an underscore",
        "Connect",
        "weights",
    ],
)
def test_what_a_service_cannot_have_is_named(keys, words):
    assert words in said(f'service {{\n  port = "http"\n  {keys}\n}}')


@pytest.mark.parametrize("where", ["group", "task"])
def test_services_of_two_providers_may_be_in_one_group(where):
    native = 'service {\n  name = "a"\n  port = "http"\n  provider = "nomad"\n}'
    other = 'service {\n  name = "b"\n  port = "http"\n  provider = "consul"\n}'
    assert said(native) == ""
    words = said(native, other) if where == "task" else said(f"{native}\n{other}")
    assert words == ""


@pytest.mark.parametrize("kind", ["docker", "ttl"])
def test_kinds_of_checks_that_only_consul_has_are_refused(kind):
    assert f'there is no check "{kind}"' in check(f'type = "{kind}"\ninterval = "5s"\ntimeout = "2s"')


@pytest.mark.parametrize(
    ("keys", "words"),
    [
        ('type = "tcp"\ntimeout = "2s"', "a check needs interval"),
        ('type = "tcp"\ninterval = "5s"', "a check needs timeout"),
        ('type = "tcp"\ninterval = "500ms"\ntimeout = "2s"', "of at least 1s"),
        ('type = "http"\ninterval = "5s"\ntimeout = "2s"', "needs a path"),
        ('type = "http"\npath = "http://x/y"\ninterval = "5s"\ntimeout = "2s"', "needs a path"),
        (f'{GOOD}\nmethod = "FETCH"', "method"),
        (f'{GOOD}\nheader {{ "a b" = ["1"] }}', "is not a valid header name"),
        (f'{GOOD}\non_update = "ignore"\ncheck_restart {{ limit = 2 }}', "check_restart cannot be used"),
    ],
    ids=[
        "no interval",
        "no timeout",
        "an interval below a second",
        "no path",
        "a whole address as path",
        "an unknown method",
        "a header with a space in its name",
        "a restart by a check that may fail",
    ],
)
def test_what_a_check_lacks_or_cannot_have_is_named(keys, words):
    assert words in check(keys)


def test_an_initial_status_is_accepted_and_leaves_the_check_pending():
    job, found = read(CHECK.format(keys=f'{GOOD}\ninitial_status = "passing"'))
    assert job == read(CHECK.format(keys=GOOD))[0]
    assert "initial_status" in found[0] and "no effect" in found[0]


def test_a_check_needs_a_port():
    assert "needs a port" in said(CHECK.format(keys=GOOD).replace('port = "http"', ""))


def test_a_type_in_capitals_is_the_same_type_and_a_query_belongs_to_a_path():
    job, found = read(CHECK.format(keys=GOOD.replace('"http"', '"HTTP"').replace("/x", "/x?to=http://y")))
    assert found == [] and job.task_groups[0].services[0].checks[0].type == "http"


TIMES = '\ninterval = "5s"\ntimeout = "2s"\n'
LENIENT = 'on_update = "ignore_warnings"\ncheck_restart {\nlimit = 2\nignore_warnings = true\n}'


def test_a_script_check_needs_a_command_and_a_task_but_no_port():
    keys = 'type = "script"\ncommand = "true"\nargs = ["-x"]' + TIMES + LENIENT
    job, _ = read("", f"service {{\ncheck {{\n{keys}\n}}\n}}")
    (found,) = job.task_groups[0].tasks[0].services[0].checks
    assert (found.command, found.args, found.on_update) == ("true", ("-x",), "ignore_warnings")
    assert found.check_restart.ignore_warnings
    assert "needs a command" in check('type = "script"' + TIMES)
    assert 'cannot run in the task "other"' in said(f'service {{\ntask = "other"\ncheck {{\n{keys}\n}}\n}}')
    assert "only a script check" in check(GOOD + '\ncommand = "true"')


@pytest.mark.parametrize(("mode", "is_valid"), [("alloc", True), ("alloc_ipv6", False)])
def test_the_private_network_has_no_ipv6_addresses(mode, is_valid):
    result = parse_job(
        f"""job "a" {{
          group "g" {{
            network {{ mode = "private" }}
            service {{
              name         = "a"
              port         = "80"
              address_mode = "{mode}"
            }}
            task "t" {{
              driver = "docker"
              config {{ image = "a" }}
            }}
          }}
        }}"""
    )
    assert ["no IPv6" in error.summary for error in result.errors] == ([] if is_valid else [True])
