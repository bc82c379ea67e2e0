"""RPC over ZeroMQ: clients, the dispatcher, streams, and keys."""
