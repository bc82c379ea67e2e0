"""`encamp operator api`: sends one request to the HTTP API."""

import http.client
import socket
import sys
from contextlib import closing, suppress
from urllib.parse import parse_qsl, urlencode, urlsplit

import click

from daemon.api.agent import AGENT_HEALTH
from daemon.cli.connection import connect
from daemon.cli.connection.http_url import reachable
from daemon.cli.connection.settings import Settings
from daemon.cli.framework import command, current_settings, option
from daemon.cli.terminal.console import Console
from daemon.model.errors import EncampError, InvalidInput, Unavailable
from daemon.rpc.over_http import tls_context

#: longer than a blocking query waits.
SILENCE_S = 330


@command("api", example="encamp operator api /v1/jobs\nencamp operator api -X PUT /v1/jobs < job.json")
@click.argument("path")
@option(
    "-X", "method", default="GET", metavar="METHOD", help="The method. For PUT and POST, stdin is the body."
)
@option("-H", "headers", multiple=True, metavar="'NAME: VALUE'", help="A header. Can be repeated.")
def api(path: str, method: str, headers: tuple[str, ...]) -> None:
    """Send a request to the HTTP API with your token, region and namespace, and print the response.

    Unless the address is an http:// or https:// one, the agent says where its API is. The exit code is 1 for an error.
    """
    settings = current_settings()
    if not path.startswith("/"):
        raise InvalidInput("give a path such as /v1/jobs")
    if "," in settings.address:
        with connect.session(settings) as session:
            settings.address = session.address
    address = (
        settings.address if settings.address.startswith(("http://", "https://")) else _of_agent(settings)
    )
    scope = {"region": settings.region, "namespace": settings.namespace}
    sent = {"X-Nomad-Token": settings.token} if settings.token else {}
    sent |= {name.strip(): value.strip() for name, _, value in (each.partition(":") for each in headers)}
    body = sys.stdin.buffer.read() if method.upper() in ("PUT", "POST") and not sys.stdin.isatty() else None
    try:
        agent, asked = urlsplit(address), urlsplit(path)
        query = [
            *(each for each in scope.items() if each[1]),
            *parse_qsl(asked.query, keep_blank_values=True),
        ]
        connection = (
            http.client.HTTPSConnection(agent.netloc, timeout=SILENCE_S, context=tls_context(settings.tls))
            if agent.scheme == "https"
            else http.client.HTTPConnection(agent.netloc, timeout=SILENCE_S)
        )
        with closing(connection):
            if agent.scheme == "https" and (name := settings.tls.get("tls-server-name")):
                plain = socket.create_connection((connection.host, connection.port), SILENCE_S)
                connection.sock = tls_context(settings.tls).wrap_socket(plain, server_hostname=name)
            connection.request(
                method.upper(), f"{agent.path.rstrip('/')}{asked.path}?{urlencode(query)}", body, sent
            )
            _print(connection.getresponse())
    except BrokenPipeError:
        raise
    except (OSError, ValueError, http.client.HTTPException) as error:
        raise Unavailable(f"the request to {address} has failed: {type(error).__name__}") from error


def _of_agent(settings: Settings) -> str:
    """Raises: EncampError, if the agent at an address that was given does not say where its API is."""
    try:
        with connect.session(settings) as session:
            urls = session.call(AGENT_HEALTH).api_urls
        if not urls:
            raise Unavailable("the agent serves no HTTP API; use `-address http://HOST:PORT`")
    except EncampError:
        if settings.address:
            raise
        # the user may lack access to the agent's socket
        return "http://127.0.0.1:4646"
    # loopback needs no TLS for a token
    with suppress(Unavailable):
        return reachable(urls[-1], settings.address)
    return reachable(urls[0], settings.address)


def _print(answer: http.client.HTTPResponse) -> None:
    if answer.status >= 400:
        reason = answer.headers.get("X-Encamp-Reason")
        raise InvalidInput(f"status {answer.status}: {reason or answer.read(2**16).decode(errors='replace')}")
    while chunk := answer.read1():
        Console().write_bytes(chunk)
