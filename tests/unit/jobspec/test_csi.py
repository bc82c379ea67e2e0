"""CSI in job files and in the files of volumes."""

import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from daemon.jobspec.diagnostics import render
from daemon.jobspec.parse import parse_job
from daemon.jobspec.volume_file import read_volume
from daemon.model.job import CSIPluginConfig, MountOptions
from daemon.nomad_json.job_input import read_job
from daemon.nomad_json.write import to_nomad
from tests.support.banks import examples
from tests.support.casekit import read, said

VOLUME = 'volume "v" {{\ntype = "csi"\nsource = "data"\n{}\n}}'
FILE = """
id = "data[0]"
type = "csi"
plugin_id = "p"
capacity_min = "1GiB"
capability {
  access_mode = "single-node-writer"
  attachment_mode = "file-system"
}
mount_options {
  fs_type = "xfs"
  mount_flags = ["noatime"]
}
secrets { key = "k" }
topology_request {
  required {
    topology { segments { "example.com/zone" = "a" } }
    topology { segments = { rack = 1 } }
  }
}
"""


def volume(text, *, register=False):
    return read_volume(text.encode(), "v.hcl", new_id="", register=register)


def test_a_plugin_and_a_volume_survive_the_json_of_the_api():
    options = 'access_mode = "multi-node-multi-writer"\nmount_options {\nfs_type = "nfs"\nmount_flags = ["vers=4"]\n}'
    job, _ = read(VOLUME.format(options), 'csi_plugin {\nid = "p"\ntype = "node"\nhealth_timeout = "1m"\n}')
    for [group] in (job.task_groups, read_job(json.loads(json.dumps(to_nomad(job))), []).task_groups):
        assert group.volumes["v"].mount_options == MountOptions(mount_flags=("vers=4",), fs_type="nfs")
        assert group.tasks[0].csi_plugin_config == CSIPluginConfig(
            id="p", type="node", health_timeout_ns=60 * 10**9
        )


def test_an_access_mode_may_come_from_a_variable():
    text = 'variable "mode" { default = "single-node-writer" }\n'
    text += 'job "j" {\ngroup "g" {\n%s\ntask "t" {\ndriver = "x"\n}\n}\n}'
    job = parse_job(text % VOLUME.format("access_mode = var.mode"), filename="j.hcl").job
    assert job.task_groups[0].volumes["v"].access_mode == "single-node-writer"


@pytest.mark.parametrize(
    ("group", "task", "words"),
    [
        (VOLUME.format('access_mode = "single-node-multi-writer"'), "", "access_mode cannot be"),
        (VOLUME.format('access_mode = "multi-node-reader-only"'), "", "needs read_only = true"),
        (VOLUME.format('attachment_mode = "block-device"'), "", "block devices are not supported"),
        (VOLUME.format("sticky = true"), "", "needs no sticky"),
        (
            VOLUME.format('access_mode = "single-node-writer"') + "\ncount = 2",
            "",
            "only one allocation at a time",
        ),
        ("", 'csi_plugin {\nid = "../p"\ntype = "node"\n}', "needs a valid id"),
        ("", 'csi_plugin { id = "p" }', "type cannot be"),
        (
            "",
            'csi_plugin {\nid = "p"\ntype = "node"\nmount_dir = "/"\n}',
            "must be a directory inside the task",
        ),
    ],
)
def test_what_is_wrong_in_a_job_is_named(group, task, words):
    assert words in said(group, task)


def test_the_file_of_a_volume():
    (found, secrets), problems = volume(FILE)
    assert not problems and (found.requested_capacity_min_bytes, found.fs_type) == (2**30, "xfs")
    assert found.required_topologies == ({"example.com/zone": "a"}, {"rack": "1"})
    assert (secrets.secrets, secrets.mount_flags) == ({"key": "k"}, ("noatime",))


@pytest.mark.parametrize(
    ("text", "register", "words"),
    [
        (FILE, True, "needs an external_id"),
        (FILE + 'external_id = "x"', False, "encamp volume register"),
        (FILE + 'snapshot_id = "x"', False, "not supported"),
        (FILE + 'access_mode = "x"', False, "in a capability block"),
        (FILE.replace("file-system", "block-device"), False, "block devices"),
        (FILE.replace("data[0]", "a/b"), False, "needs a valid id"),
        ('type = "csi"', False, "needs a capability block"),
        (FILE + f'parameters {{ a = "{"x" * 70_000}" }}', False, "larger than"),
    ],
    ids=range(8),
)
def test_what_is_wrong_in_the_file_of_a_volume_is_named(text, register, words):
    found, problems = volume(text, register=register)
    assert found is None and words in render(problems)


@settings(max_examples=examples(10, 3000), deadline=None)
@given(
    st.integers(0, len(FILE)),
    st.integers(0, 30),
    st.sampled_from(["", "null", "[]", "{}", "1", '"', "\n", "= {"]),
)
def test_a_damaged_file_is_read_or_refused(at, length, filler):
    found, problems = volume(FILE[:at] + filler + FILE[at + length :])
    assert (found is None) == any(each.is_error for each in problems)


def test_a_block_device_beside_a_file_system_is_left_out():
    more = 'capability {\naccess_mode = "multi-node-multi-writer"\nattachment_mode = "block-device"\n}'
    found, [warning] = read_volume((FILE + more).encode(), "v.hcl", new_id="", register=False)
    assert found.volume.access_modes == ("single-node-writer",) and "left out" in warning.summary
