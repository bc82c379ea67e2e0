"""Certificates in the form of Vault's answers: those that the servers issue, and those that a task has already."""

import json
import re
from contextlib import suppress
from ipaddress import ip_address

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization

from daemon import pki
from daemon.model.errors import EncampError, InvalidInput, PermissionDenied
from daemon.model.security.vault import is_address, names_of
from daemon.node.runner.hooks.base import TaskContext
from daemon.node.vault.core import Call, Failure, Fetched

_BLOCK = re.compile(r"-----BEGIN ([A-Z ]{1,40})-----[A-Za-z0-9+/=\s]+-----END \1-----")
#: the share of its life up to which `pkiCert` keeps a certificate that it finds.
_USABLE = 0.85


async def issue(context: TaskContext, call: Call) -> str:
    """Have the servers certify a new key, which never leaves the node. Raises: Failure."""
    key = pki.new_key()
    public = pki.public_pem(key)
    arguments = dict(call.arguments)
    try:
        issued = await context.deps.watcher.certificate(
            context.placed().alloc.id, context.name, call.path, arguments, public
        )
    except (InvalidInput, PermissionDenied) as error:
        raise Failure(400, error.message) from None
    except EncampError as error:
        raise Failure(0, f"no server has issued it: {error}") from None
    if issued.refusal:
        raise Failure(403, issued.refusal)
    private = pki.private_pem(key, is_pkcs8=arguments.get("private_key_format") == "pkcs8").strip()
    leaf, root = issued.certificate.strip(), issued.issuing_ca.strip()
    facts = x509.load_pem_x509_certificate(leaf.encode())
    if arguments.get("format") == "der":
        private, leaf, root = ("".join(each.splitlines()[1:-1]) for each in (private, leaf, root))
    elif arguments.get("format") == "pem_bundle":
        leaf = f"{private}\n{leaf}"
    return _answer(facts, leaf, private, [root], private_key_type="ec")


def found_in(text: str, call: Call, wall_s: float) -> Fetched | None:
    """The certificate in a rendered text, if it has its key, the names that the call asks for, and enough life left."""
    blocks = [(found[1], found[0]) for found in _BLOCK.finditer(text)]
    with suppress(ValueError, TypeError, StopIteration, UnsupportedAlgorithm, x509.ExtensionNotFound):
        private = next(block for kind, block in blocks if kind.endswith("PRIVATE KEY"))
        # the task's own key, which is only compared; to validate one of RSA takes 50 ms
        key = serialization.load_pem_private_key(private.encode(), None, unsafe_skip_rsa_key_validation=True)
        all_ = {
            block: x509.load_pem_x509_certificate(block.encode())
            for kind, block in blocks
            if kind == "CERTIFICATE"
        }
        leaf = next(block for block, each in all_.items() if each.public_key() == key.public_key())
        facts = all_.pop(leaf)
        has = {
            each.value for each in facts.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        }
        has |= {each.value for each in facts.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME)}
        needs = {ip_address(each) if is_address(each) else each for each in names_of(dict(call.arguments))}
        age_s = wall_s - facts.not_valid_before_utc.timestamp()
        left_s = facts.not_valid_after_utc.timestamp() - wall_s
        if needs <= has and 0 <= age_s < _USABLE * (age_s + left_s):
            return Fetched(text=_answer(facts, leaf, private, list(all_)), age_s=age_s, expires_in_s=left_s)
    return None


def _answer(facts: x509.Certificate, leaf: str, private: str, chain: list[str], **more: str) -> str:
    serial = facts.serial_number
    data = {
        "certificate": leaf,
        "private_key": private,
        "issuing_ca": chain[0] if chain else "",
        "ca_chain": chain,
        "serial_number": serial.to_bytes((serial.bit_length() + 8) // 8, "big", signed=True)
        .lstrip(b"\0")
        .hex(":"),
        "expiration": int(facts.not_valid_after_utc.timestamp()),
    }
    return json.dumps({"data": data | more})
