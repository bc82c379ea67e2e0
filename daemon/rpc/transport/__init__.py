"""ZeroMQ sockets: connections, encryption, and limits on peers."""
