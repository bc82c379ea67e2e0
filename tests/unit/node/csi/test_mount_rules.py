"""What a node does with a CSI volume, and what it tells the servers."""

import subprocess
import sys

import pytest
from msgspec.structs import replace

from daemon.model.storage.csi import CSIAttachment, CSIClaim, NodeMounts
from daemon.node.csi.mount_rules import Step, next_steps, report_of


def attachment(state="attached", index=7, **claims):
    return CSIAttachment(
        namespace="default", volume_id="v", node_id="n", plugin_id="p", external_id="x", plugin_node_id="n",
        state=state, attach_index=index, access_mode="m",
        claims=tuple(CSIClaim(alloc_id=id_, access_mode="m", state=each) for id_, each in claims.items()),
    )  # fmt: skip


def record(**targets):
    return replace(NodeMounts.of(attachment()), targets=targets)


def living(*ids):
    return set(ids).__contains__


def test_only_a_granted_claim_on_an_attached_volume_is_mounted():
    assert next_steps(None, attachment(a="granted", b="waiting"), "ab", living(*"ab")) == [Step("mount", "a")]
    assert not next_steps(None, attachment("attaching", a="granted"), "a", living("a"))


def test_what_was_begun_is_undone_in_order_and_without_the_servers():
    assert next_steps(record(a=False, b=True), None, (), living("b")) == [Step("unpublish", "a")]
    assert next_steps(record(), None, (), living()) == [Step("unstage")]


def test_the_mounts_of_an_earlier_attachment_are_undone_before_the_next_one():
    later = attachment(index=9, b="granted")
    assert not next_steps(record(a=True), later, "b", living(*"ab"))
    assert next_steps(record(), later, "b", living("b")) == [Step("unstage")]


def test_a_claim_is_released_only_when_its_allocation_has_ended_here_and_is_unmounted():
    row = attachment("unmounting", a="lost")
    assert report_of(record(a=False), row, living(), "") is None
    assert report_of(None, row, living("a"), "") is None
    staged, unstaged = report_of(record(), row, living(), ""), report_of(None, row, living(), "")
    assert (staged.released, staged.is_unstaged, unstaged.is_unstaged) == (("a",), False, True)


@pytest.mark.thorough
def test_an_agent_without_csi_or_grpc_checks_loads_no_library_for_them():
    code = "import sys, daemon.agent.run, daemon.node.agent; print(*sys.modules)"
    loaded = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True
    ).stdout.split()
    assert not {"grpclib", "h2", "daemon.node.grpc.codec", "daemon.node.csi.mounter"} & set(loaded)
