"""A small gRPC client for health checks and CSI plugins. Import `client` only when it is needed: it loads grpclib."""
