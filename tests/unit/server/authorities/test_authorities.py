"""Certificate authorities: their certificates verify, and their keys survive all that variables survive."""

import asyncio
from datetime import UTC, datetime
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from cryptography.x509.verification import PolicyBuilder, Store, VerificationError

from daemon.api import catalog as api
from daemon.model.base import NS_PER_S
from daemon.model.errors import Conflict, InvalidInput, NotFound
from daemon.model.security.authority import ROOTS_MAX
from daemon.server.authorities.signing import Names
from daemon.server.authorities.store import ROOT_TTL_NS, Authorities
from daemon.state.state import State
from tests.support.serverkit import Kit

HOUR_NS = 3600 * NS_PER_S
WEB = Names("web", dns=["web.example.com"], ips=["10.0.0.1"], uris=["spiffe://example/web"])


def public_key(curve=ec.SECP256R1):
    key = ec.generate_private_key(curve()).public_key()
    return key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo).decode()


@pytest.fixture
async def kit():
    kit = await Kit().start()
    server = kit.server
    kit.cas = Authorities(server.context, server.tokens.encrypter, server.tokens.need_key)
    yield kit
    await kit.close()


def policy(kit, bundle):
    now = datetime.fromtimestamp(kit.server.context.clock.wall_ns() / 1e9, UTC)
    return PolicyBuilder().store(Store(x509.load_pem_x509_certificates(bundle.encode()))).time(now)


def verifies(kit, signed, bundle, name=x509.DNSName("web.example.com"), through=()):  # noqa: B008
    leaf = x509.load_pem_x509_certificate(signed.certificate.encode())
    between = [x509.load_pem_x509_certificate(root.cross_certificate.encode()) for root in through]
    try:
        policy(kit, bundle).build_server_verifier(name).verify(leaf, between)
        policy(kit, bundle).build_client_verifier().verify(leaf, between)
    except VerificationError:
        return False
    return True


async def test_a_certificate_verifies_for_its_names_and_its_authority_only(kit):
    one, other = await kit.cas.ensure("one"), await kit.cas.ensure("other")
    signed = kit.cas.sign("one", public_key(), WEB, HOUR_NS)
    assert verifies(kit, signed, one.bundle)
    assert verifies(kit, signed, one.bundle, x509.IPAddress(ip_address("10.0.0.1")))
    assert not verifies(kit, signed, one.bundle, x509.DNSName("db.example.com"))
    assert not verifies(kit, signed, other.bundle)
    assert 0 <= kit.server.context.clock.wall_ns() + HOUR_NS - signed.expires_ns < 2 * NS_PER_S


async def test_a_certificate_ends_with_its_root(kit):
    root = (await kit.cas.ensure("one")).signing_root
    assert kit.cas.sign("one", public_key(), WEB, 2 * ROOT_TTL_NS).expires_ns <= root.expires_ns


async def test_simultaneous_first_uses_get_one_authority(kit):
    found = await asyncio.gather(*(kit.cas.ensure("one") for _ in range(3)))
    assert {each.bundle for each in found} == {kit.cas.get("one").bundle}


async def test_bad_requests_are_refused(kit):
    with pytest.raises(NotFound):
        kit.cas.sign("one", public_key(), WEB, HOUR_NS)
    await kit.cas.ensure("one")
    good = public_key()
    for key, names, ttl_ns in [
        ("junk", WEB, HOUR_NS),
        (public_key(ec.SECP384R1), WEB, HOUR_NS),
        (good, Names(), HOUR_NS),
        (good, Names(dns=["bücher.example"]), HOUR_NS),
        (good, Names(ips=["ten"]), HOUR_NS),
        (good, WEB, 0),
    ]:
        with pytest.raises(InvalidInput):
            kit.cas.sign("one", key, names, ttl_ns)


async def test_peers_that_have_missed_rotations_accept_the_new_certificates(kit):
    cas, first = kit.cas, await kit.cas.ensure("one")
    old = cas.sign("one", public_key(), WEB, HOUR_NS)
    roots = [await cas.rotate("one", overlap_ns=HOUR_NS) for _ in range(ROOTS_MAX - 1)]
    new = cas.sign("one", public_key(), WEB, HOUR_NS)
    assert verifies(kit, new, first.bundle, through=roots) and not verifies(kit, new, first.bundle)
    assert verifies(kit, new, cas.get("one").bundle) and verifies(kit, old, cas.get("one").bundle)
    assert cas.get("one").trusted(kit.server.context.clock.wall_ns() + HOUR_NS) == (roots[-1],)
    with pytest.raises(Conflict, match="wait until the oldest has retired"):
        await cas.rotate("one", overlap_ns=HOUR_NS)
    root = await cas.rotate("one", overlap_ns=0)
    assert cas.get("one").roots == (root,) and not root.cross_certificate
    assert not verifies(kit, new, cas.get("one").bundle)


async def test_the_keys_are_stored_encrypted_and_outlive_their_root_key(kit):
    before = await kit.cas.ensure("one")
    await kit.call(api.ROOT_KEY_ROTATE, api.Write())
    await kit.until("the new root key", lambda: kit.cas.get("one").secret.key_id != before.secret.key_id)
    await kit.call(api.ROOT_KEY_REMOVE, api.IdWrite(id=before.secret.key_id))
    assert verifies(kit, kit.cas.sign("one", public_key(), WEB, HOUR_NS), before.bundle)
    pieces = list(kit.server.context.state.snapshot().pieces())
    assert b"PRIVATE KEY" not in b"".join(pieces)
    assert State.restore(pieces).table("authorities").get("one") == kit.cas.get("one")
