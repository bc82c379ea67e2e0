"""What changed between two jobs, and how it is printed."""

from typing import Any

import msgspec
import pytest

from daemon.jobspec.diff import annotate, diff_jobs
from daemon.jobspec.difftypes import JobDiff
from daemon.jobspec.parse import parse_job
from daemon.jobspec.render import marked_lines, render_diff
from daemon.jobspec.updates import deferred_changes, is_destructive
from daemon.model.base import to_json
from daemon.model.job import Job, Task, TaskGroup, VersionTag
from daemon.model.scheduling.annotation import GroupAnnotation

BASE = """
job "web" {
  datacenters = ["dc1"]
  meta { owner = "core" }
  group "g" {
    count = 2
    network {
      port "http" { to = 80 }
    }
    task "t" {
      driver = "docker"
      config {
        image = "web:1"
        args  = ["-v"]
      }
      env { A = "1" }
      resources { cpu = 200 }
    }
  }
}
"""


def job(text: str) -> Job:
    result = parse_job(text, check_config=None)
    assert result.job is not None, result.errors
    return result.job


def changed(*replacements: tuple[str, str]) -> JobDiff:
    text = BASE
    for old, new in replacements:
        assert old in text
        text = text.replace(old, new)
    return diff_jobs(job(BASE), job(text))


def lines(diff: JobDiff, **options: Any) -> list[str]:
    return [" ".join(line.split()) for line in render_diff(diff, **options).splitlines()]


def test_equal_jobs_have_no_difference() -> None:
    diff = diff_jobs(job(BASE), job(BASE))
    assert diff.type == "None"
    assert render_diff(diff) == 'Job: "web"\n'


def test_server_fields_do_not_count() -> None:
    stored = msgspec.structs.replace(job(BASE), version=7, modify_index=9, stable=True, submit_time_ns=5)
    assert diff_jobs(stored, job(BASE)).type == "None"


@pytest.mark.parametrize(
    ("replacements", "wanted"),
    [
        ([("count = 2", "count = 3")], '+/- Count: "2" => "3"'),
        ([('"web:1"', '"web:2"')], '+/- image: "web:1" => "web:2"'),
        ([('["-v"]', '["-v", "-x"]')], '+ args[1]: "-x"'),
        ([('{ A = "1" }', '{ A = "2" }')], '+/- Env[A]: "1" => "2"'),
        ([('env { A = "1" }', "")], '- Env[A]: "1"'),
        ([('{ owner = "core" }', '{ owner = "ops" }')], '+/- Meta[owner]: "core" => "ops"'),
        ([('["dc1"]', '["dc1", "dc2"]')], '+ Datacenters: "dc2"'),
        ([("cpu = 200", "cpu = 300")], '+/- CPU: "200" => "300"'),
        ([("to = 80", "static = 80")], "+ Static Port {"),
        ([("to = 80", "to = 81")], '+/- To: "80" => "81"'),
        (
            [('driver = "docker"', 'driver = "docker"\nkill_timeout = "30s"')],
            '+/- KillTimeout: "5s" => "30s"',
        ),
        ([("count = 2", "count = 2\nrestart { attempts = 9 }")], '+/- Attempts: "2" => "9"'),
        ([("count = 2", "constraint { distinct_hosts = true }\ncount = 2")], '+ Operand: "distinct_hosts"'),
        ([('task "t"', 'task "u"')], '+ Task: "u"'),
        ([('task "t"', 'task "u"')], '- Task: "t"'),
        ([('group "g"', 'group "h"')], '- Task Group: "g"'),
    ],
)
def test_one_change(replacements: list[tuple[str, str]], wanted: str) -> None:
    diff = changed(*replacements)
    assert diff.type == "Edited"
    assert wanted in lines(diff)


def test_added_and_deleted_jobs() -> None:
    added, deleted = diff_jobs(None, job(BASE)), diff_jobs(job(BASE), None)
    assert (added.type, deleted.type) == ("Added", "Deleted")
    assert lines(added)[0] == '+ Job: "web"'
    assert lines(deleted)[0] == '- Job: "web"'
    assert '+ image: "web:1"' in lines(added)
    assert all(group.type == "Added" for group in added.task_groups)
    assert diff_jobs(None, None).type == "None"


def test_only_what_changed_is_shown() -> None:
    text = render_diff(changed(('"web:1"', '"web:2"')))
    assert "Priority" not in text
    assert text == (
        '+/- Job: "web"\n'
        '+/- Task Group: "g"\n'
        '  +/- Task: "t"\n'
        "    +/- Config {\n"
        '      +/- image: "web:1" => "web:2"\n'
        "        }\n"
    )


def test_nothing_and_nothing_do_not_differ() -> None:
    assert {diff_jobs(None, None, contextual=each).type for each in (True, False)} == {"None"}


def test_groups_and_tasks_with_the_same_content_each_have_their_changes() -> None:
    def make(*counts: int) -> Job:
        tasks = (
            Task(name="a", driver="exec", config={"x": 1}),
            Task(name="b", driver="exec", config={"x": 2}),
        )
        groups = (TaskGroup(name=f"g{at}", count=each, tasks=tasks) for at, each in enumerate(counts))
        return Job(id="j", name="j", task_groups=tuple(groups))

    diff = diff_jobs(make(1, 1, 1, 2), make(5, 5, 1, 5))
    assert [(each.name, each.type) for each in diff.task_groups] == [
        ("g0", "Edited"),
        ("g1", "Edited"),
        ("g2", "None"),
        ("g3", "Edited"),
    ]
    assert [field.old for each in diff.task_groups for field in each.fields] == ["1", "1", "2"]
    added = diff_jobs(None, make(1, 1))
    contents = [each.objects[0].fields[0].new for group in added.task_groups for each in group.tasks]
    assert contents == ["1", "2", "1", "2"]


def test_contextual_keeps_unchanged_fields() -> None:
    new = job(BASE.replace("cpu = 200", "cpu = 300"))
    diff = diff_jobs(job(BASE), new, contextual=True)
    resources = next(o for o in diff.task_groups[0].tasks[0].objects if o.name == "Resources")
    assert {field.type for field in resources.fields} == {"None", "Edited"}
    assert "MemoryMB" in render_diff(diff, verbose=True)


def planned(text: str, **annotations: GroupAnnotation) -> JobDiff:
    return annotate(diff_jobs(job(BASE), job(text)), job(BASE), job(text), annotations)


def in_task(text: str) -> str:
    return BASE.replace('driver = "docker"', f'driver = "docker"\n{text}')


def test_annotations_say_what_would_happen() -> None:
    text = BASE.replace("count = 2", "count = 5").replace("web:1", "web:2")
    shown = lines(planned(text, g=GroupAnnotation(place=3, destructive_update=2)))
    assert '+/- Task Group: "g" (3 create, 2 create/destroy update)' in shown
    assert '+/- Count: "2" => "5" (forces create)' in shown
    assert '+/- Task: "t" (forces create/destroy update)' in shown


@pytest.mark.parametrize(
    ("added", "is_replaced"),
    [
        ('kill_timeout = "9s"', False),
        ("logs { max_files = 3 }", False),
        ("restart { attempts = 9 }", False),
        ('action "a" { command = "ls" }', False),
        ('meta { owner = "core" }', False),
        ('meta { owner = "web" }', True),
        ("logs { disabled = true }", True),
        ("restart { render_templates = true }", True),
        ("vault {}", True),
    ],
)
def test_the_note_on_a_task_agrees_with_the_scheduler(added: str, is_replaced: bool) -> None:
    assert is_destructive(job(BASE), job(in_task(added)), "g") is is_replaced
    [note] = planned(in_task(added)).task_groups[0].tasks[0].annotations
    assert note == ("forces create/destroy update" if is_replaced else "forces in-place update")


def test_an_untouched_group_with_work_is_shown() -> None:
    assert lines(planned(BASE, g=GroupAnnotation(ignore=2))) == ['Job: "web"', 'Task Group: "g" (2 ignore)']


def test_the_tag_of_a_version_is_no_difference() -> None:
    tagged = msgspec.structs.replace(job(BASE), version_tag=VersionTag(name="v0"))
    assert diff_jobs(tagged, job(BASE)).type == "None"


def test_wire_shape() -> None:
    data = msgspec.json.decode(to_json(changed(("count = 2", "count = 3"))))
    assert data["Type"] == "Edited"
    assert data["TaskGroups"][0]["Fields"] == [
        {"Type": "Edited", "Name": "Count", "Old": "2", "New": "3", "Annotations": []}
    ]


def test_marks_are_apart_from_the_text_of_the_job() -> None:
    lines = list(marked_lines(changed(('["-v"]', '["[red]"]'))))
    assert {mark for _, mark, _ in lines} == {"+/-", ""}
    assert [mark for _, mark, rest in lines if 'args[0]: "-v" => "[red]"' in rest] == ["+/-"]


def test_values_stay_on_one_line() -> None:
    diff = changed(('"web:1"', '"a\\nb\\u001b[31m"'))
    assert '+/- image: "web:1" => "a\\nb\ufffd[31m"' in lines(diff)


def test_durations_are_printed_as_such_and_numbers_of_the_same_name_are_not() -> None:
    template = 'template {\ndata = "x"\ndestination = "local/x"\nwait { min = "2s" }\n}'
    identity = 'identity {\nenv = true\nttl = "1h"\n}'
    shown = lines(
        planned(in_task(f'{template}\n{identity}\nscaling "cpu" {{ min = 200 }}\nkill_timeout = "9s"'))
    )
    expected = [
        '+ Splay: "5s"',
        '+ Min: "2s"',
        '+ TTL: "1h0m0s"',
        '+ Min: "200"',
        '+/- KillTimeout: "5s" => "9s"',
    ]
    assert [each for each in expected if each not in shown] == []


_ONE, _TWO = (f'template {{\n data = "A={n}"\n destination = "local/{n}"\n env = true\n}}\n' for n in "12")


@pytest.mark.parametrize(
    ("old", "new", "shown"),
    [
        (BASE, BASE.replace('A = "1"', 'A = "1", B = ""'), 'Env[B]: ""'),
        (BASE, BASE.replace('["-v"]', '["-v", ""]'), 'args[1]: ""'),
        (in_task(_ONE + _TWO), in_task(_TWO + _ONE), 'Order: "1, 2" => "2, 1"'),
        (BASE.replace('"dc1"', '"a", "b"'), BASE.replace('"dc1"', '"b", "a"'), 'Order: "a, b" => "b, a"'),
    ],
    ids=["empty value", "empty argument", "blocks", "strings"],
)
def test_empty_values_and_another_order_are_differences(old: str, new: str, shown: str) -> None:
    assert shown in render_diff(diff_jobs(job(old), job(new)), brief=True)
    assert diff_jobs(job(new), job(old)).type == "Edited"


@pytest.mark.parametrize(
    ("key", "count"),
    [("max_files = 2", 1), ('rate_limit = "1MB"', 1), ("quote = false", 0), ("disabled = true", 0)],
)
def test_log_limits_that_wait_for_a_restart_cause_a_warning(key: str, count: int) -> None:
    assert len(list(deferred_changes(job(BASE), job(in_task(f"logs {{ {key} }}"))))) == count
