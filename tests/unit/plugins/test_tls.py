"""A private CA without a key usage extension is accepted, also where Python's default is strict."""

import datetime
import ipaddress
import ssl

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from plugins.docker_driver.engine import Engine
from plugins.docker_driver.stream import Address, EngineDown
from tests.support.webkit import Web, serving

PEM = serialization.Encoding.PEM
VERSION = b'{"ApiVersion": "1.44"}\n'


def certificate(subject, key, issuer, issuer_key, extension):
    def name(text):
        return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)])

    now, day = datetime.datetime.now(datetime.UTC), datetime.timedelta(days=1)
    builder = x509.CertificateBuilder(name(issuer), name(subject), key.public_key(), 1, now - day, now + day)
    return (
        builder.add_extension(extension, critical=False).sign(issuer_key, hashes.SHA256()).public_bytes(PEM)
    )


@pytest.mark.parametrize("trusted", ["ca", "other"])
async def test_both_clients_of_the_engine_trust_exactly_the_given_ca(tmp_path, trusted):
    keys = {name: ec.generate_private_key(ec.SECP256R1()) for name in ("ca", "other", "server")}
    is_ca = x509.BasicConstraints(ca=True, path_length=None)
    (tmp_path / "ca.pem").write_bytes(certificate(trusted, keys[trusted], trusted, keys[trusted], is_ca))
    names = x509.SubjectAlternativeName([x509.IPAddress(ipaddress.ip_address("127.0.0.1"))])
    private = keys["server"].private_bytes(
        PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    (tmp_path / "server.pem").write_bytes(
        private + certificate("server", keys["server"], "ca", keys["ca"], names)
    )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "server.pem")
    web = Web({"/version": VERSION, "/v1.44/info": b"{}"})
    web.socket = context.wrap_socket(web.socket, server_side=True)
    engine = Engine(Address(url=f"tcp://127.0.0.1:{web.server_address[1]}", ca=str(tmp_path / "ca.pem")))
    try:
        with serving(web):
            for ask in (engine.follows_rotation, lambda: engine.ask_json("/version")):
                if trusted == "ca":
                    assert await ask()
                else:
                    with pytest.raises(EngineDown):
                        await ask()
    finally:
        await engine.close()
