"""The read side of Consul's HTTP API, in a process of its own that holds a copy of the catalog."""
