"""Generates and remembers the private keys that templates ask for. Blocking; run in a thread."""

from cryptography.hazmat.primitives.asymmetric import dsa, ec, ed25519, rsa
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

#: of one task. Names may come from data, so old ones must give way.
_KEYS_MAX = 256


def remembered(keys: dict[str, str], name: str, kind: str) -> str:
    """The key of this name, generated on first use. `keys` is kept in the order of use."""
    keys[name] = keys.pop(name, "") or generate(kind)
    if len(keys) > _KEYS_MAX:
        del keys[next(iter(keys))]
    return keys[name]


def generate(kind: str) -> str:
    """A new key in PEM, in the size and format that sprig uses. `kind`: one of `template.sources.KEY_KINDS`."""

    key: PrivateKeyTypes
    if kind == "ed25519":
        key = ed25519.Ed25519PrivateKey.generate()
    elif kind == "ecdsa":
        key = ec.generate_private_key(ec.SECP256R1())
    elif kind == "dsa":
        key = dsa.generate_private_key(2048)
    else:
        key = rsa.generate_private_key(65537, 2048 if kind == "rsa2048" else 4096)
    form = PrivateFormat.PKCS8 if kind == "ed25519" else PrivateFormat.TraditionalOpenSSL
    return key.private_bytes(Encoding.PEM, form, NoEncryption()).decode()
