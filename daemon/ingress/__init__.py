"""The process that runs Caddy on an ingress node, and tells it where the instances are. It outlives the agent."""
