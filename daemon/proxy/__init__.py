"""The proxy of the service mesh: one process for each node, which outlives the agent.

The agent writes a routing table (`table.py`) and asks the proxy to load it. The proxy never talks to servers.
"""
