"""A mail server on the loopback interface.

Source: RFC 5321, 4.1; RFC 3207.
"""

import socketserver
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

OK = "250 OK"


class MailServer(socketserver.ThreadingTCPServer):
    """`take` gets the recipients and the mail, and returns the reply. With `tls`, the server offers STARTTLS."""

    daemon_threads = True

    def __init__(self, take: Callable[[list[str], bytes], str], tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Session)
        self.take = take
        self.tls = tls
        self.port = self.server_address[1]
        #: recipient -> the reply to its RCPT command.
        self.refusals: dict[str, str] = {}

    @contextmanager
    def serving(self) -> Iterator[None]:
        with self:
            threading.Thread(target=self.serve_forever, kwargs={"poll_interval": 0.01}, daemon=True).start()
            try:
                yield
            finally:
                self.shutdown()


class _Session(socketserver.StreamRequestHandler):
    server: MailServer

    def handle(self) -> None:
        self._reply("220 test")
        recipients: list[str] = []
        while line := self.rfile.readline().decode():
            match line.split()[0].upper():
                case "EHLO":
                    self._reply("250-test\r\n250 STARTTLS" if self.server.tls else "250 test")
                case "STARTTLS":
                    self._start_tls()
                case "MAIL" | "RSET":
                    recipients = []
                    self._reply(OK)
                case "RCPT":
                    address = line.partition("<")[2].partition(">")[0]
                    if address not in self.server.refusals:
                        recipients.append(address)
                    self._reply(self.server.refusals.get(address, OK))
                case "DATA":
                    self._reply("354 go on")
                    self._reply(self.server.take(recipients, self._read_mail()))
                case "QUIT":
                    self._reply("221 bye")
                    return
                case _:
                    self._reply("502 not implemented")

    def finish(self) -> None:
        super().finish()
        # after STARTTLS, the server does not know this socket
        self.request.close()

    def _reply(self, text: str) -> None:
        self.wfile.write(f"{text}\r\n".encode())

    def _start_tls(self) -> None:
        assert self.server.tls is not None
        self._reply("220 go on")
        super().finish()
        self.request = self.server.tls.wrap_socket(self.request, server_side=True)
        self.setup()

    def _read_mail(self) -> bytes:
        lines = []
        while (line := self.rfile.readline()) != b".\r\n":
            if not line:
                raise ConnectionResetError("the client has left in the middle of a mail")
            lines.append(line.removeprefix(b"."))
        return b"".join(lines)
