"""The `multiregion` block: its keys, and the struct that is built from it. Pure."""

from __future__ import annotations

from daemon.jobspec.schema.blocks import Child, Key, block
from daemon.jobspec.schema.reader import Fields, Reader
from daemon.model.multiregion import Multiregion, MultiregionRegion, MultiregionStrategy

# fmt: off
STRATEGY = block("strategy", "How a new version moves through the regions.",
    Key("max_parallel", "int", "`0`", "How many regions deploy at a time; 0 means all."),
    Key("on_failure", "string", "this region and those after it fail",
        "`fail_all` fails every region, and `fail_local` lets the others continue."),
)
REGION = block("region", "A region that runs the job. Its label is the region's name.",
    Key("count", "int", "none", "The count of the groups that have `count = 0`."),
    Key("datacenters", "strings", "the job's", "The datacenters in this region."),
    Key("node_pool", "string", "the job's", "The node pool in this region."),
    Child("meta", None, doc="Values that are added to the job's `meta` in this region."),
)
MULTIREGION = block("multiregion", "Runs the job in several regions, in this order; see `encamp help multiregion`.",
    Child("strategy", STRATEGY), Child("region", REGION, many=True, labels=1),
)
# fmt: on


def multiregion(fields: Fields | None, reader: Reader) -> Multiregion | None:
    """The struct of a `multiregion` block."""
    if fields is None:
        return None
    strategy = fields.one("strategy")
    regions = tuple(
        MultiregionRegion(name=each.label, meta=reader.text_map(each, "meta"), **each.values)
        for each in fields.blocks.get("region", [])
    )
    return Multiregion(strategy=MultiregionStrategy(**(strategy.values if strategy else {})), regions=regions)
