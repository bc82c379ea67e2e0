"""The error of a failed gRPC call, which callers can catch without loading grpclib. Pure."""


class GrpcError(Exception):
    """A call has failed. `code`: the name of its status, such as "NOT_FOUND"; "UNAVAILABLE" without a connection."""

    def __init__(self, code: str, message: str) -> None:
        super().__init__(f"{code}: {message}" if message else code)
        self.code = code
        self.message = message
