"""https: certificates are verified unless the job says otherwise, and the request names the host as in the URL."""

import datetime
import io
import ipaddress
import socket
import ssl

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from daemon.fetch.addresses import Gate
from daemon.fetch.order import FetchError, Limits, Order
from daemon.fetch.web import Web as Download
from daemon.fetch.web import tls
from daemon.model.artifact import Artifact
from tests.support.artifactkit import a_node
from tests.support.webkit import Web, serving


@pytest.fixture(scope="module")
def certificate(tmp_path_factory):
    """A file with a key, and the certificate that it has signed itself, for files.example and 127.0.0.1."""
    key = ec.generate_private_key(ec.SECP256R1())
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, "files.example")])
    now = datetime.datetime.now(datetime.UTC)
    names = [x509.DNSName("files.example"), x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
    made = (
        x509.CertificateBuilder()
        .subject_name(name)
        .issuer_name(name)
        .public_key(key.public_key())
        .serial_number(1)
        .not_valid_before(now - datetime.timedelta(days=1))
        .not_valid_after(now + datetime.timedelta(days=1))
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .sign(key, hashes.SHA256())
    )
    path = tmp_path_factory.mktemp("tls") / "certificate.pem"
    private = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    path.write_bytes(private + made.public_bytes(serialization.Encoding.PEM))
    return path


@pytest.fixture
def web(certificate):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate)
    web = Web({"/x": b"over https"})
    web.socket = context.wrap_socket(web.socket, server_side=True)
    with serving(web):
        yield web


class Detour(Gate):
    """Every name is the test's server."""

    def __init__(self, web):
        super().__init__()
        self._web = web

    def connect(self, host, port):
        assert (host, port) == ("files.example", 443)
        return socket.create_connection(self._web.server_address)


def test_the_host_is_named_without_its_usual_port_because_signatures_include_it(web):
    limits = Limits(download_bytes=100, unpacked_bytes=100, files=1)
    order = Order(url="https://files.example/x", name="x", limits=limits, insecure=True)
    into = io.BytesIO()
    Download(order, Detour(web), lambda *_: None).download(into)
    assert into.getvalue() == b"over https"
    assert web.asked[0][1]["Host"] == "files.example"
    order = Order(url="https://files.example/x", name="x", limits=limits)
    with pytest.raises(FetchError, match="its certificate is not accepted: self-signed certificate"):
        Download(order, Detour(web), lambda *_: None).download(into)
    assert tls(True).verify_mode == ssl.CERT_REQUIRED


async def test_the_machine_says_which_certificates_are_accepted_also_where_only_root_may_read_them(
    web, certificate, tmp_path, monkeypatch
):
    url = f"https://127.0.0.1:{web.server_address[1]}/x"
    certificate.chmod(0o600)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    with a_node(tmp_path) as node:
        place = node.place()
        await place.fetch(Artifact(source=url))
        assert place.read("local/x") == "over https"
