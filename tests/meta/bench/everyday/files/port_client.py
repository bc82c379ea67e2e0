"""The client of ports.nomad.hcl, on the laptop: `query|download|upload HOST MEGABYTES`."""

import socket
import statistics
import sys
import time

_QUERIES = 500


def query(host, _megabytes):
    """Prints the median round trip in ms."""
    with socket.create_connection((host, 9001)) as connection:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        times_s = []
        for _ in range(_QUERIES):
            began_s = time.perf_counter()
            connection.sendall(bytes(100))
            assert len(connection.recv(100, socket.MSG_WAITALL)) == 100
            times_s.append(time.perf_counter() - began_s)
    print(1000 * statistics.median(times_s))


def download(host, megabytes):
    buffer = bytearray(2**20)
    with socket.create_connection((host, 9002)) as connection:
        assert sum(iter(lambda: connection.recv_into(buffer), 0)) == megabytes * 10**6


def upload(host, megabytes):
    with socket.create_connection((host, 9003)) as connection:
        for _ in range(megabytes):
            connection.sendall(bytes(10**6))
        connection.shutdown(socket.SHUT_WR)
        connection.recv(1)


if __name__ == "__main__":
    {"query": query, "download": download, "upload": upload}[sys.argv[1]](sys.argv[2], int(sys.argv[3]))
