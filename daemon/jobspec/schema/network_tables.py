"""The keys of the blocks about networks and ports. Pure."""

from __future__ import annotations

from daemon.jobspec.schema.blocks import Child, Key, block

# fmt: off
PORT = block("port", "A port of the node. Tasks get its number as `NOMAD_PORT_<label>`.",
    Key("static", "int", "a dynamic port", "A fixed port number on the node."),
    Key("to", "int", "none",
        "The port inside the allocation's network or container; -1 means the same number as on the node."),
    Key("ignore_collision", "bool", "`false`", "Allow several allocations on one node to use this static port."),
    Key("host_network", "string", "the node's address",
        "The name of a `host_network` in the agent's configuration, whose address the port uses."),
    Key("loopback", "bool", "`false`", "Use the address 127.0.0.1, which only the node's own programs reach."),
)
DNS = block("dns",
    "The resolver settings of the tasks. Keys that are left out keep the node's values. raw_exec ignores the "
    "block.",
    Key("servers", "strings", "the node's", "IP addresses of name servers."),
    Key("searches", "strings", "the node's", "Search domains."),
    Key("options", "strings", "the node's", "Resolver options, such as `ndots:2`."),
)
CNI = block("cni", "Settings for a network of the mode `cni/NAME`.",
    Key("args", "map", "none", "Values that the CNI plugins get in `CNI_ARGS`."),
)
NETWORK = block("network", "The network and the ports of a group.",
    Key("mode", "string", '`"host"`',
        "`host` shares the node's network; `bridge`, `cni/NAME` and `none` give each allocation its own."),
    Key("hostname", "string", "none", "The host name of the tasks, with the modes `bridge` and `cni/NAME`."),
    Key("aliases", "strings", "none",
        "Host names by which the job's own allocations reach this group, with the mode `bridge`."),
    Child("port", PORT, many=True, labels=1), Child("dns", DNS), Child("cni", CNI),
)
TASK_NETWORK = block("task network", "The legacy place for ports. They are moved to the group, with a warning.",
    Child("port", PORT, many=True, labels=1),
)
# fmt: on
