"""A web server of a test's own on a loopback address, with what it was asked, and a smart server for git."""

import os
import subprocess
import threading
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import urlsplit


class Answer(NamedTuple):
    body: bytes = b""
    status: int = 200
    headers: dict[str, str] = {}


#: what a path answers: a body, an answer, or a function of the request.
Page = bytes | Answer | Callable[["Handler"], "Answer | None"]


class Handler(BaseHTTPRequestHandler):
    server: Web

    def do_GET(self) -> None:
        self.server.asked.append((self.path, dict(self.headers)))
        page = self.server.pages.get(urlsplit(self.path).path, Answer(b"not here", 404))
        answer = page(self) if callable(page) else page
        if answer is None:
            return
        answer = answer if isinstance(answer, Answer) else Answer(answer)
        self.send_response(answer.status)
        for name, value in {"Content-Length": str(len(answer.body)), **answer.headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer.body)

    def log_message(self, *_: Any) -> None:
        pass


class Web(ThreadingHTTPServer):
    """`pages` may change at any time. `asked`: the (path, headers) of all requests."""

    daemon_threads = True

    def __init__(
        self, pages: dict[str, Page], address: str = "127.0.0.1", handler: Any = Handler, port: int = 0
    ) -> None:
        super().__init__((address, port), handler)
        self.pages = pages
        self.asked: list[tuple[str, dict[str, str]]] = []
        #: set it to let handlers that wait go on.
        self.over = threading.Event()

    @property
    def url(self) -> str:
        return f"http://{self.server_address[0]}:{self.server_address[1]}"

    @property
    def paths(self) -> list[str]:
        return [path for path, _ in self.asked]

    def handle_error(self, *_: Any) -> None:
        """A client that hangs up is part of a test."""


@contextmanager
def serving(web: Web) -> Iterator[Web]:
    thread = threading.Thread(target=web.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True)
    thread.start()
    try:
        yield web
    finally:
        web.over.set()
        web.shutdown()
        web.server_close()
        thread.join()


class GitHandler(Handler):
    """Passes requests on to `git http-backend`."""

    folder = Path()
    login = ""

    def do_GET(self) -> None:
        self.server.asked.append((self.path, dict(self.headers)))
        if self.login and self.headers["Authorization"] != f"Basic {b64encode(self.login.encode()).decode()}":
            self.send_response(401)
            self.send_header("WWW-Authenticate", 'Basic realm="git"')
            self.end_headers()
            return
        parts = urlsplit(self.path)
        env = {
            "PATH": os.environ["PATH"],
            "GIT_PROJECT_ROOT": str(self.folder),
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_CONFIG_COUNT": "1",
            "GIT_CONFIG_KEY_0": "safe.directory",
            "GIT_CONFIG_VALUE_0": "*",
            "PATH_INFO": parts.path,
            "QUERY_STRING": parts.query,
            "REQUEST_METHOD": self.command,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
            "GIT_PROTOCOL": self.headers.get("Git-Protocol", ""),
            "HTTP_CONTENT_ENCODING": self.headers.get("Content-Encoding", ""),
        }
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        done = subprocess.run(["git", "http-backend"], input=body, capture_output=True, env=env, check=True)
        head, _, content = done.stdout.partition(b"\r\n\r\n")
        headers = dict(line.split(": ", 1) for line in head.decode().split("\r\n"))
        self.send_response(int(headers.pop("Status", "200").split()[0]))
        for name, value in {**headers, "Content-Length": str(len(content))}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(content)

    do_POST = do_GET


def git(folder: Path, *words: str) -> str:
    """Run git in a folder; returns what it prints."""
    env = {
        "PATH": os.environ["PATH"],
        "HOME": str(folder),
        "GIT_CONFIG_NOSYSTEM": "1",
        **{f"GIT_{who}_{what}": "test" for who in ("AUTHOR", "COMMITTER") for what in ("NAME", "EMAIL")},
    }
    done = subprocess.run(["git", *words], cwd=folder, env=env, capture_output=True, text=True, check=True)
    return done.stdout.strip()


def repository(folder: Path) -> str:
    """A repository with two commits, the tag v1 on the first, and the branch `next`. Returns the id of the first."""
    (folder / "sub").mkdir(parents=True)
    (folder / "file").write_text("one")
    (folder / "sub/inner").write_text("inner")
    git(folder, "init", "-q", "-b", "main")
    git(folder, "add", ".")
    git(folder, "commit", "-qm", "one")
    git(folder, "tag", "v1")
    (folder / "file").write_text("two")
    git(folder, "commit", "-qam", "two")
    git(folder, "branch", "next")
    return git(folder, "rev-parse", "v1")


@contextmanager
def git_server(folder: Path, login: str = "") -> Iterator[Web]:
    """Serves the repositories in a folder. `login`: the USER:PASSWORD that it demands."""
    handler = type("Handler", (GitHandler,), {"folder": folder, "login": login})
    with serving(Web({}, handler=handler)) as web:
        yield web
