"""Certificates and tables for tests of the proxy, without an agent."""

import os
import time

from daemon.model.base import NS_PER_S
from daemon.model.networking.intention import parts, spiffe_id
from daemon.node.connect.mesh import _new_key
from daemon.proxy.table import Certificate
from daemon.server.authorities import signing

HOUR_NS = 3600 * NS_PER_S


def new_root(name="root"):
    now_ns = time.time_ns() - 10 * HOUR_NS
    names = signing.Names(name)
    return signing.new_root(
        names, seed=os.urandom(31), serial=os.urandom(16), now_ns=now_ns, ttl_ns=100 * HOUR_NS
    )


def certificate(root, identity, *, age_ns=0, through=""):
    """A certificate that is valid for an hour."""
    private, public = _new_key()
    names = signing.Names("service", uris=[spiffe_id("test.encamp", "global", *parts(identity))])
    now_ns = time.time_ns() - age_ns
    signed = signing.sign(root, public, names, serial=os.urandom(16), now_ns=now_ns, ttl_ns=HOUR_NS)
    return Certificate(chain=signed.certificate + through, key=private)
