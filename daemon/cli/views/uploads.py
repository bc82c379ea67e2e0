"""The list of uploaded images and folders. Pure."""

from collections.abc import Sequence

from daemon.api.uploads import UploadStub, UploadUsage
from daemon.cli.terminal.text import Cell, Report, Styled, age, table
from daemon.model.base import NS_PER_S
from daemon.model.storage.upload import short_id
from daemon.model.wording import span
from plugins.sizes import size


def uploads(
    stubs: Sequence[UploadStub],
    usage: Sequence[UploadUsage],
    now_ns: int,
    *,
    verbose: bool,
    has_namespaces: bool,
) -> Report:
    header = ["Namespace", "ID", "Name", "Type", "Size", "Uploaded", "Kept"]
    rows = [_row(stub, now_ns, verbose=verbose) for stub in stubs]
    first = 0 if has_namespaces else 1
    report: Report = table(header[first:], [row[first:] for row in rows]) if rows else ["No uploads"]
    lines = list(map(_usage, usage))
    if any(stub.is_incomplete for stub in stubs):
        lines.append(
            "No server that responds has all the data of an incomplete upload. Start the other servers, or upload it "
            "again with `encamp deploy`, `encamp job run` or `encamp image push`."
        )
    return [*report, "", *lines] if lines else report


def _row(stub: UploadStub, now_ns: int, *, verbose: bool) -> list[Cell]:
    names = ", ".join(stub.names) + (" (earlier)" if stub.is_superseded else "")
    kind = f"{stub.kind} ({', '.join(stub.architectures)})" if stub.architectures else stub.kind
    return [
        stub.namespace,
        stub.id if verbose else short_id(stub.id),
        names,
        kind,
        Styled("incomplete", "red") if stub.is_incomplete else size(stub.size_bytes),
        age(stub.upload_time_ns, now_ns),
        _kept(stub, now_ns),
    ]


def _kept(stub: UploadStub, now_ns: int) -> str:
    keepers = [*stub.jobs, *(["a snapshot"] if stub.is_kept_by_snapshot else [])]
    if keepers:
        return f"by {', '.join(keepers)}"
    return f"for {span(max(0, stub.expire_time_ns - now_ns) / NS_PER_S)}"


def _usage(usage: UploadUsage) -> str:
    unfinished = (
        f", {size(usage.unfinished_bytes)} of it for unfinished uploads" if usage.unfinished_bytes else ""
    )
    return f'Namespace "{usage.namespace}" uses {size(usage.used_bytes)} of {size(usage.limit_bytes)}{unfinished}.'
