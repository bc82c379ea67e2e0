"""What `job inspect` prints is read back unchanged, and what Nomad prints can be placed."""

import itertools
import json

import pytest
from msgspec import inspect
from msgspec.structs import replace

from daemon.jobspec.document import find_job, read_job_document
from daemon.jobspec.hcl.variables import Inputs
from daemon.jobspec.parse import parse_job
from daemon.jobspec.read import decode_text
from daemon.jobspec.schema.job_builder import build_job
from daemon.jobspec.schema.reader import Reader
from daemon.jobspec.schema.tables import JOB
from daemon.model.base import to_json, to_plain
from daemon.model.job import Job
from daemon.model.policies import UpdateStrategy
from tests.support.casekit import case_files, parse_case, stem

#: fields that only servers set, or that no job file can set.
NOT_IN_FILES = {
    "Job": "payload dispatched parent_id dispatch_idempotency_token stop stable version version_tag reverts_to status "
    "status_description status_time_ns submit_time_ns submitted_by commit create_index modify_index job_modify_index "
    "mounts files_id plain_versions plain_files values_of rehearsal "
    "denied_host_volumes restricted run enclosure env_overrides env_file_tasks is_undone_on_failure excused_groups",
    "Resources": "secrets_mb",
    "Network": "mbits",
    "UpdateStrategy": "stagger_ns",
}
#: fields that the reader checks or ties to others.
FIXED = {"TaskScaling": {"type": "vertical_cpu"}, "VolumeRequest": {"type": "csi"}}


def generate(kind, numbers, default=None):
    """A value in which every field of every block is set, each to another value than its default and its neighbours."""
    match kind:
        case inspect.StructType(cls=cls):
            skipped = NOT_IN_FILES.get(cls.__name__, "").split()
            fields = {
                each.name: generate(each.type, numbers, each.default)
                for each in kind.fields
                if each.name not in skipped
            }
            if "dynamic_ports" in fields:
                fields["dynamic_ports"] = tuple(replace(port, value=0) for port in fields["dynamic_ports"])
            return cls(**fields | FIXED.get(cls.__name__, {}))
        case inspect.UnionType():
            return generate(kind.types[0], numbers)
        case inspect.VarTupleType():
            return (generate(kind.item_type, numbers),)
        case inspect.DictType():
            value = generate(kind.value_type, numbers)
            return {getattr(value, "name", f"key{next(numbers)}"): value}
        case inspect.EnumType():
            return next(each for each in kind.cls if each != default)
        case inspect.BoolType():
            return default is not True
        case inspect.IntType():
            return next(numbers)
        case inspect.FloatType():
            return next(numbers) + 0.5
    return f"text{next(numbers)}"


def test_every_field_of_every_block_is_read_back():
    """The values are not checked against the rules, so that a new field is covered without a change here."""
    job = generate(inspect.type_info(Job), itertools.count(1000))
    source, _ = decode_text(to_json({"Job": job}, indent=1), "job.json")
    document = read_job_document(source, Inputs({}, [], {}, True), json=True, hcl1=False, allow_files=False)
    assert [str(each) for each in document.found] == []
    reader = Reader(api=True)
    read = build_job(reader.block(JOB, find_job(document), ()), reader)
    assert [str(each) for each in reader.found] == []
    assert to_json(read, indent=1).decode().splitlines() == to_json(job, indent=1).decode().splitlines()


@pytest.mark.parametrize("path", case_files("good"), ids=stem)
def test_a_valid_job_stays_valid_and_the_same(path):
    job = parse_case(path).job
    result = parse_job(to_json({"Job": job}), json=True, check_config=None)
    assert (result.errors, result.job) == ((), job)


def test_constraints_that_nomad_has_added_are_dropped_and_all_others_kept():
    added = [
        ("${attr.nomad.service_discovery}", "=", "true"),
        ("${attr.nomad.version}", "semver", ">= 1.4.0"),
        ("${attr.consul.version}", "semver", ">= 1.8.0"),
        ("${attr.vault.version}", "semver", ">= 0.6.1"),
        ("${attr.plugins.cni.version.host-local}", "semver", ">= 0.4.0"),
    ]
    written = [("${attr.nomad.version}", "semver", ">= 0.2.0"), ("${attr.kernel.name}", "=", "linux")]
    constraints = [
        dict(zip(("LTarget", "Operand", "RTarget"), each, strict=True)) for each in added + written
    ]
    group = {
        "Name": "g",
        "Constraints": constraints,
        "Tasks": [{"Name": "t", "Driver": "d", "Constraints": constraints}],
    }
    [read] = parse_job(
        json.dumps({"ID": "web", "TaskGroups": [group]}), json=True, check_config=None
    ).job.task_groups
    for kept in (read.constraints, read.tasks[0].constraints):
        assert [(each.l_target, each.operand, each.r_target) for each in kept] == written


def test_the_zeros_of_nomads_update_block_of_a_job_do_not_reach_its_groups():
    zeros = {
        "MinHealthyTime": 0,
        "HealthyDeadline": 0,
        "ProgressDeadline": 0,
        "AutoRevert": False,
        "Canary": 0,
    }
    update = UpdateStrategy(canary=1, auto_revert=True)
    group = {"Name": "g", "Update": to_plain(update), "Tasks": [{"Name": "t", "Driver": "d"}]}
    job = {"ID": "web", "Update": {"MaxParallel": 1, "HealthCheck": "", **zeros}, "TaskGroups": [group]}
    result = parse_job(json.dumps(job), json=True, check_config=None)
    assert result.errors == () and result.job.task_groups[0].update == update
