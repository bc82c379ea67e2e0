"""`begin` for the stand-ins of a command's connection."""

from daemon.model.errors import EncampError


def begin(connection, method, request, **options):
    """The request takes effect at once, and an error waits for the caller."""
    try:
        answer = connection.call(method, request, **options)
    except EncampError as error:
        failure = error

        def response():
            raise failure

        return response
    return lambda: answer
