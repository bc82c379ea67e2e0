"""A photo library. A photo has a caption in PostgreSQL, a size in SQLite, and a file."""

import os
import signal
import sqlite3
import sys
from contextlib import closing
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

import psycopg

LIBRARY = Path("/library")
VERSION = os.environ["VERSION"]
MIGRATIONS = {
    "1": "create table if not exists photos (id serial primary key, caption text)",
    # it succeeds, and loses every caption
    "2": "alter table photos drop column if exists caption, add column if not exists title text",
    # only a table without rows accepts it
    "3": "alter table photos add column owner text not null",
}


def database():
    return psycopg.connect(host="db", user="postgres")


def index():
    return closing(sqlite3.connect("/data/index.db", isolation_level=None))


def add_photo():
    column = "caption" if VERSION == "1" else "title"
    with database() as photos, index() as sizes:
        (number,) = photos.execute(f"insert into photos ({column}) values ('beach') returning id").fetchone()
        size = (LIBRARY / f"{number}.jpg").write_bytes(os.urandom(100_000))
        sizes.execute("insert into sizes values (?, ?)", (number, size))
    return [number]


def whole_photos():
    column = "caption" if VERSION == "1" else "title"
    with database() as photos, index() as sizes:
        described = {row[0] for row in photos.execute(f"select id from photos where {column} = 'beach'")}
        indexed = set(sizes.execute("select id, size from sizes"))
    files = {(int(file.stem), file.stat().st_size) for file in LIBRARY.glob("*.jpg")}
    return sorted(number for number, _ in files & indexed if number in described)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        numbers = add_photo() if self.path == "/add" else whole_photos()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(" ".join(map(str, numbers)).encode())


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    with database() as photos, index() as sizes:
        photos.execute(MIGRATIONS[VERSION])
        sizes.execute("create table if not exists sizes (id, size)")
    HTTPServer(("", 8000), Handler).serve_forever()


main()
