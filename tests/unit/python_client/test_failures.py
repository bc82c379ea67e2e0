"""What the Python client does when servers fail at a bad moment."""

import base64
import hashlib
import io
import tarfile
from functools import partial

import httpx
import pytest
from encamp_client import Client, EncampError, InvalidInput, Unavailable

OVER = {
    "JobID": "job",
    "Total": 1,
    "Succeeded": 1,
    "Failed": 0,
    "Running": 0,
    "IsOver": True,
    "IsStopped": False,
}
OVER |= {"Cursor": 7, "Results": None, "Failures": None, "FailedStarts": None, "Waits": None}


@pytest.fixture
def client_of(monkeypatch):
    """Makes a client of the servers `one` and `two`, whose requests a function answers."""

    def make(answer):
        monkeypatch.setattr(httpx, "Client", partial(httpx.Client, transport=httpx.MockTransport(answer)))
        return Client("none", address="https://one.invalid,https://two.invalid")

    return make


def first_fails(error, requests, body):
    def answer(request):
        requests.append(request)
        if request.url.host == "one.invalid":
            raise error
        return httpx.Response(200, json=body)

    return answer


def test_a_server_that_is_down_is_tried_once(client_of):
    requests = []
    client = client_of(first_fails(httpx.ConnectError("refused"), requests, {}))
    client.retry("job")
    client.retry("job")
    assert [request.url.host for request in requests] == ["one.invalid", "two.invalid", "two.invalid"]


def test_a_retry_whose_answer_was_lost_is_not_sent_again(client_of):
    requests = []
    with pytest.raises(Unavailable, match="check whether the request has taken effect"):
        client_of(first_fails(httpx.ReadError("reset"), requests, {})).retry("job")
    assert len(requests) == 1


def test_a_dispatch_whose_answer_was_lost_is_sent_again_with_the_same_token(client_of):
    requests = []
    client = client_of(first_fails(httpx.ReadError("reset"), requests, {"DispatchedJobID": "job/1"}))
    assert client.dispatch("job").id == "job/1"
    first, second = (request.url.params["idempotency_token"] for request in requests)
    assert first == second


def test_the_error_names_each_server(client_of):
    def answer(request):
        raise httpx.ConnectError("refused")

    with pytest.raises(Unavailable, match="(?s)one.invalid: refused.*two.invalid: refused"):
        client_of(answer).wait("job", timeout=0)


def test_a_damaged_result_does_not_keep_the_others_from_arriving(client_of, tmp_path):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        archive.addfile(tarfile.TarInfo("file"))
    content = buffer.getvalue()
    stub = {"SizeBytes": len(content), "Digest": f"sha256:{hashlib.sha256(content).hexdigest()}"}
    results = [stub | {"AllocID": name, "Input": name, "Number": 0} for name in ("damaged", "repaired")]

    def answer(request):
        if request.url.path.endswith("/progress"):
            return httpx.Response(200, json=OVER | {"Results": results})
        if request.url.path.endswith("/results"):
            return httpx.Response(200, json={"damaged": base64.b64encode(content[::-1]).decode()})
        is_intact = "/repaired/" in request.url.path and request.url.params["is_suspect"] == "true"
        return httpx.Response(200, content=content if is_intact else content[::-1])

    with pytest.raises(EncampError, match="'damaged' was not written: the servers have only a damaged copy"):
        client_of(answer).wait("job", output=tmp_path)
    assert [path.name for path in tmp_path.iterdir()] == ["file"]


@pytest.mark.parametrize(
    "arguments",
    [{"command": ["sleep", 1]}, {"command": None}, {"inputs": [b"a"]}, {"env": {"N": 1}}, {"timeout": "1m"}],
)
def test_an_argument_of_the_wrong_type_is_named(arguments):
    with (
        Client(address="http://127.0.0.1:1") as client,
        pytest.raises(InvalidInput, match=next(iter(arguments))),
    ):
        client.batch(**{"command": ["true"]} | arguments)
