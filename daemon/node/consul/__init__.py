"""The node's part in serving Consul's names and HTTP API: sockets, the copy of the catalog, and the API's process."""
