"""One sentence for each variable that `taskenv.py` and the task hooks set, by subject, for the reference. Data only."""

# fmt: off
VARIABLES = {
    "Directories": {
        "NOMAD_ALLOC_DIR": "The directory that all tasks of the allocation share; `/alloc` in an isolated task.",
        "NOMAD_TASK_DIR": "The task's own directory; `/local` in an isolated task.",
        "NOMAD_SECRETS_DIR": "The task's private directory, in memory if possible; `/secrets` in an isolated task.",
        "NOMAD_UNIX_ADDR": "The address of the Task API: `unix://` and the path of `api.sock` in that directory.",
    },
    "Names": {
        "NOMAD_ALLOC_ID": "The allocation's id.",
        "NOMAD_SHORT_ALLOC_ID": "The first 8 characters of that id.",
        "NOMAD_ALLOC_NAME": "The allocation's name, such as `web.api[0]`.",
        "NOMAD_ALLOC_INDEX": "The allocation's number in its group, from 0.",
        "NOMAD_TASK_NAME": "The task's name.",
        "NOMAD_GROUP_NAME": "The group's name.",
        "NOMAD_JOB_ID": "The job's id.",
        "NOMAD_JOB_NAME": "The job's name.",
        "NOMAD_JOB_PARENT_ID": "The id of the periodic or parameterized job that launched this one; else unset.",
        "NOMAD_NAMESPACE": "The job's namespace.",
        "NOMAD_DC": "The node's datacenter.",
        "NOMAD_REGION": "The node's region.",
        "NOMAD_META_<key>": "A value of `meta`, under the key as it is written and in upper case.",
    },
    "Resources": {
        "NOMAD_CPU_LIMIT": "The task's CPU time in MHz.",
        "NOMAD_CPU_CORES": "The numbers of its reserved cores, separated by commas; set only with `cores`.",
        "NOMAD_MEMORY_LIMIT": "The task's `memory` in MB.",
        "NOMAD_MEMORY_MAX_LIMIT": "Its `memory_max` in MB; set only if that is higher than `memory`.",
        "NVIDIA_VISIBLE_DEVICES": "The ids of its NVIDIA GPUs, if it has any.",
    },
    "Ports": {
        "NOMAD_PORT_<label>": "The port to listen on: `to` if the port is mapped, else the node's port.",
        "NOMAD_IP_<label>": "The node's IP address for this port.",
        "NOMAD_ADDR_<label>": "The node's `IP:port`, at which other programs reach it.",
        "NOMAD_HOST_PORT_<label>": "The port on the node.",
        "NOMAD_HOST_IP_<label>": "The same as `NOMAD_IP_<label>`.",
        "NOMAD_HOST_ADDR_<label>": "The same as `NOMAD_ADDR_<label>`.",
        "NOMAD_ALLOC_PORT_<label>": "The same as `NOMAD_PORT_<label>`.",
        "NOMAD_ALLOC_IP_<label>": "The allocation's own IP address, if it has a network of its own.",
        "NOMAD_ALLOC_ADDR_<label>": "That address with the port inside the network.",
        "NOMAD_ALLOC_INTERFACE_<label>": "The interface that has that address.",
        "NOMAD_PORT_<task>_<label>": "A legacy port in the `resources` of a task of the group.",
        "NOMAD_IP_<task>_<label>": "The node's IP address for such a port.",
        "NOMAD_ADDR_<task>_<label>": "The node's `IP:port` for such a port.",
    },
    "Service mesh": {
        "NOMAD_UPSTREAM_ADDR_<service>": "The `IP:port` of an upstream; also with `_` for each dash in the name.",
        "NOMAD_UPSTREAM_IP_<service>": "Its IP address.",
        "NOMAD_UPSTREAM_PORT_<service>": "Its port.",
    },
    "Identities": {
        "NOMAD_TOKEN": "The token of the default `identity`, with `env = true`.",
        "NOMAD_TOKEN_<name>": "The token of a named `identity`, with `env = true`.",
        "VAULT_TOKEN": "The task's token of a real Vault, unless its `vault` block has `env = false`.",
        "VAULT_NAMESPACE": "The namespace of that token, if it has one.",
    },
}
