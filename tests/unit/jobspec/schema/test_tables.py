"""The declarations of job-file keys are complete, and a new one needs nothing else."""

import msgspec
import pytest
from msgspec.structs import replace

from daemon.jobspec import round_trip, updates
from daemon.jobspec.apijson import json_fields
from daemon.jobspec.read import read_file
from daemon.jobspec.rules.problem import Report
from daemon.jobspec.rules.restricted import _check_refused
from daemon.jobspec.schema import tables
from daemon.jobspec.schema.blocks import Child, Key, Refused
from daemon.jobspec.schema.build import Builder
from daemon.jobspec.schema.reader import Reader
from daemon.model.base import Wire

#: fields that no key sets. A client can still send them, so none may let a restricted namespace reach the host.
WITHOUT_KEY = {
    "job": """payload dispatched parent_id dispatch_idempotency_token stop stable version version_tag reverts_to status
        status_description status_time_ns submit_time_ns submitted_by commit denied_host_volumes restricted run
        env_overrides env_file_tasks is_undone_on_failure excused_groups enclosure mounts files_id rehearsal
        plain_versions plain_files values_of
        create_index modify_index job_modify_index""",
    "update": "stagger_ns",
    "network": "mbits",
    "resources": "secrets_mb",
}


def test_every_field_of_a_job_has_a_key_that_judges_it():
    for block in tables.JOB.walk():
        if block.struct is not None:
            missing = {*block.struct.__struct_fields__} - {*block.linked, block.label}
            assert missing == {*WITHOUT_KEY.get(block.name, "").split()}, "declare it in schema/tables.py"


def test_every_conditional_key_has_its_rule():
    found = {
        f"{block.name}.{each.name}"
        for block in tables.JOB.walk()
        for each in block.members
        if each.update is tables.CONDITIONAL
    }
    ruled = "job.colocate job.group job.meta group.task group.service group.meta task.service task.meta"
    ruled += " task.image_pin"
    assert found == {*ruled.split()}, "add the rule to daemon/jobspec/updates.py"


class Probe(Wire, frozen=True, kw_only=True):
    name: str
    period_ns: int = 5
    device: str = ""
    note: str = ""


class Owner(Wire, frozen=True, kw_only=True):
    probes: tuple[Probe, ...] = ()


PROBE = tables.job_block(
    "probe",
    Probe,
    tables.IN_PLACE,
    "",
    Key("period", "", tables.ALLOWED, api="Every"),
    Key("device", "", Refused("probed devices"), update=tables.DESTRUCTIVE),
    Key("note", "", tables.ALLOWED, own=True),
    label="name",
)
OWNER = tables.job_block("owner", Owner, tables.IN_PLACE, "", Child("probe", PROBE))


def owner(*probes):
    return Owner(probes=probes)


def test_everything_follows_from_the_declaration_of_a_new_block():
    reader = Reader()
    body = read_file('probe "a" {\n period = "1s"\n note = "n"\n}', "f").body
    probe = Probe(name="a", period_ns=10**9, note="n")
    assert Builder(reader).build(OWNER, reader.whole(OWNER, body)) == owner(probe)
    assert [*json_fields(OWNER), *json_fields(PROBE)] == [
        "Probes",
        "Name",
        "Period",
        "Every",
        "Device",
        "Note",
    ]

    with_device = owner(replace(probe, device="/dev/sda"))
    assert updates._facts(OWNER, owner(probe)) == updates._facts(OWNER, owner())
    assert updates._facts(OWNER, owner(probe)) != updates._facts(OWNER, with_device)

    sent_back = owner(Probe(name="b"), replace(probe, note=""))
    assert round_trip._with_own(OWNER, sent_back, owner(probe)) == owner(Probe(name="b"), probe)

    report = Report()
    _check_refused(OWNER, owner(probe), report)
    _check_refused(OWNER, with_device, report)
    assert list(map(str, report.problems)) == [
        'probe "a" > device: probed devices are not allowed in a restricted namespace'
    ]


@pytest.mark.parametrize(
    ("member", "message"),
    [
        (Key("note", "It is not judged."), "may a restricted namespace set"),
        (Child("note", None), "may a restricted namespace set"),
        (Key("notes", "It is misspelt.", tables.ALLOWED), 'Probe has no field for "notes"'),
    ],
)
def test_an_incomplete_declaration_is_refused(member, message):
    with pytest.raises(TypeError, match=message):
        tables.job_block("probe", Probe, tables.IN_PLACE, "", member)


def test_the_declared_defaults_are_those_of_the_structs():
    for block in tables.JOB.walk():
        for field in msgspec.structs.fields(block.struct) if block.struct else ():
            default = field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()
            assert field.name not in block.linked or block.linked[field.name].initial == default
