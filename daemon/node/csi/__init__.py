"""CSI on a node. `manager` is what the agent uses; the other modules are loaded with the first plugin or volume."""
