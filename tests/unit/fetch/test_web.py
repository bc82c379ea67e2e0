"""Content codings, redirects, status codes and lists of checksums."""

import gzip
import hashlib
import io
import zlib
from compression import zstd

import pytest

from daemon.fetch.addresses import Gate
from daemon.fetch.checksums import find_sums
from daemon.fetch.order import FetchError, Limits, Order
from daemon.fetch.web import Web as Download
from daemon.fetch.work import carry_out
from tests.support.webkit import Answer, Web, serving

TEXT = b"colour = red\n"
PACKED = gzip.compress(TEXT)
LIMITS = Limits(download_bytes=1000, unpacked_bytes=1000, files=10)
A, B = "a" * 64, "b" * 64


@pytest.fixture
def web(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with serving(Web({})) as web:
        yield web


def get(web, path, answer, **facts):
    web.pages[path] = answer
    order, into = Order(url=web.url + path, name=path[1:], limits=LIMITS, **facts), io.BytesIO()
    Download(order, Gate(allow_loopback=True), lambda *_: None).download(into)
    return into.getvalue()


def encoded(body, coding="gzip"):
    return Answer(body, headers={"Content-Encoding": coding})


def sha256(data):
    return hashlib.sha256(data).hexdigest()


@pytest.mark.parametrize(
    ("path", "answer", "facts", "result"),
    [
        ("/a.txt", encoded(PACKED), {}, TEXT),
        ("/a.txt", encoded(zlib.compress(TEXT), "deflate"), {}, TEXT),
        ("/a.txt", encoded(zstd.compress(PACKED), "GZIP, zstd"), {}, TEXT),
        ("/a.txt", encoded(TEXT, "UTF-8"), {}, TEXT),
        ("/a.txt", encoded(PACKED), {"checksum": f"sha256:{sha256(TEXT)}"}, TEXT),
        ("/a.txt", encoded(PACKED), {"checksum": f"sha256:{sha256(PACKED)}"}, PACKED),
        ("/a.txt", encoded(PACKED), {"headers": {"Accept-Encoding": "gzip"}}, PACKED),
        ("/labelled.tgz", encoded(PACKED), {}, PACKED),
        ("/labelled", encoded(PACKED), {"archive": "gz"}, PACKED),
        ("/twice.tar.gz", encoded(gzip.compress(PACKED)), {}, PACKED),
        ("/proxied", Answer(TEXT, 203), {}, TEXT),
        ("/part", Answer(TEXT, 206), {"headers": {"range": "bytes=0-12"}}, TEXT),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_the_task_gets_the_file_and_not_its_content_coding(web, path, answer, facts, result):
    assert get(web, path, answer, **facts) == result


@pytest.mark.parametrize(
    ("answer", "why"),
    [
        (encoded(PACKED[:-3]), "Content-Encoding: gzip, but the compressed data is truncated"),
        (encoded(b"x", "br"), "Content-Encoding: br, which is not supported"),
        (encoded(gzip.compress(bytes(5000))), "exceeds the limit of 1000 B when decoded"),
        (Answer(TEXT, 206), "returned 206"),
        (Answer(b"", 302), "302 Found without a Location header"),
        (Answer(b"", 302, {"Location": "http://127.0.0.1:x/"}), "not a valid URL"),
        (Answer(b"", 302, {"Location": "http://[/"}), "not a valid URL"),
    ],
)
def test_an_answer_that_cannot_be_used_is_explained(web, answer, why):
    with pytest.raises(FetchError, match=why):
        get(web, "/a", answer)


@pytest.mark.parametrize(("raw", "path"), [("/größe".encode(), "/gr%C3%B6%C3%9Fe"), (b"/\xf6", "/%F6")])
def test_raw_bytes_in_a_location_are_encoded_once(web, raw, path):
    web.pages[path] = TEXT
    assert get(web, "/a", Answer(b"", 302, {"Location": raw.decode("latin-1")})) == TEXT


def test_a_header_with_a_line_break_is_named_without_its_value(web):
    with pytest.raises(FetchError, match='"Authorization" contains a line break') as caught:
        get(web, "/a", TEXT, headers={"Authorization": "hunter2\n"})
    assert "hunter2" not in str(caught.value)


def test_the_process_refuses_a_name_with_a_folder(web, tmp_path):
    web.pages["/a"] = TEXT
    order = Order(url=f"{web.url}/a", name="../escaped", limits=LIMITS, allow_loopback=True)
    with pytest.raises(FetchError, match="is not a valid file name"):
        carry_out(order, lambda *_: None)
    assert not (tmp_path / "escaped").exists()


@pytest.mark.parametrize(
    ("text", "found"),
    [
        (f"{B}  darwin/tool\n{A}  linux/tool", [A]),
        (f"{B}  tool\n{A} *./linux/tool", [A]),
        (f"{B}  darwin/tool\n{A}  tool", [A]),
        (f"{B}\tdist\\darwin\\tool\r\n{A.upper()}\tdist\\linux\\tool\r\n", [A]),
        (f"SHA256 (other) = {B}\nSHA2-256(tool)= {A}\nMD5 (tool) = {'c' * 32}", [A]),
        (f"# release 1\n{A}  -\n", [A]),
        (A, [A]),
        (f"{B}  x/tool\n{A}  y/tool", [B, A]),
        (f"{B}  mytool\n{A}  tool.sig", []),
        ("<html>", []),
    ],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_line_whose_path_fits_best_has_the_checksum(text, found, encoding):
    assert find_sums(text.encode(encoding), "/v1/linux/tool") == [f"sha256:{each}" for each in found]


def test_a_list_of_checksums_may_be_encoded_and_ambiguous(web):
    web.pages["/SUMS"] = encoded(gzip.compress(f"{A}  x/tool\n{sha256(TEXT)}  y/tool\n".encode()))
    assert get(web, "/tool", TEXT, checksum_url=f"{web.url}/SUMS") == TEXT
    with pytest.raises(FetchError, match=f"expects {A} or "):
        get(web, "/tool", b"other", checksum_url=f"{web.url}/SUMS")
