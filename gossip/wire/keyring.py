"""The keys of a cluster: the first one encrypts, all of them decrypt. Pure; nonces come in as an argument.

Theory: AES-GCM with a random 96-bit nonce. Data is accepted if any key of the ring authenticates it. A rotation
installs the new key everywhere, then uses it everywhere, and then removes the old one. Each step starts only when all
members have confirmed the previous one.

Lasting keys are those that every member gets from elsewhere, for example derived from a secret that all share. They are
accepted for as long as they are configured, and no rotation removes them. A keyring file names them only by their
fingerprints, so that it never brings back a key that is configured no more.

The key is a shared secret without identities: any holder of the key can
impersonate any member. Therefore, no privileged action may depend on gossip alone. Rotate the key before 2^32 messages.

Source: memberlist's keyring; NIST SP 800-38D for the limit.
"""

import base64
import hashlib
import json

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from gossip.errors import DecodeError, KeyringError

NONCE_BYTES = 12
TAG_BYTES = 16
KEYS_MAX = 16
"""Maximum number of keys in a ring. An invalid packet is tried with all of them."""


_FINGERPRINT_LETTERS = 16
_LASTING = "lasting:"


def fingerprint(key: bytes) -> str:
    """A name for a key that does not reveal the key."""
    return hashlib.sha256(b"gossip key" + key).hexdigest()[:_FINGERPRINT_LETTERS]


class Keyring:
    """An ordered list of keys. It may start empty, but its last key can never be removed."""

    def __init__(self, keys: tuple[bytes, ...] = (), lasting: tuple[bytes, ...] = ()) -> None:
        self.lasting = lasting
        self._keys: list[bytes] = []
        self._ciphers: list[AESGCM] = []
        self.opened_by: list[int] = []
        """How many messages each key has decrypted, in ring order. It shows whether an old key is still in use."""
        for key in (*keys, *lasting):
            self.install(key)

    def __bool__(self) -> bool:
        return bool(self._keys)

    @property
    def keys(self) -> tuple[bytes, ...]:
        """All keys, the primary key first."""
        return tuple(self._keys)

    def install(self, key: bytes) -> None:
        """Add a key at the end; a known key has no effect. Raises: KeyringError."""
        if len(key) not in (16, 24, 32):
            raise KeyringError(f"a key must have 16, 24 or 32 bytes, not {len(key)}")
        if key in self._keys:
            return
        if len(self._keys) >= KEYS_MAX:
            raise KeyringError(f"the ring has {KEYS_MAX} keys already; remove one first")
        self._keys.append(key)
        self._ciphers.append(AESGCM(key))
        self.opened_by.append(0)

    def use(self, key: bytes) -> None:
        """Make a key the primary key. Raises: KeyringError when it is not installed."""
        index = self._index(key)
        self._keys.insert(0, self._keys.pop(index))
        self._ciphers.insert(0, self._ciphers.pop(index))
        self.opened_by.insert(0, self.opened_by.pop(index))

    def remove(self, key: bytes) -> None:
        """Remove a key; an unknown key has no effect. Raises: KeyringError for the primary key."""
        if key not in self._keys:
            return
        index = self._index(key)
        if index == 0:
            raise KeyringError("the primary key cannot be removed; use another one first")
        if key in self.lasting:
            raise KeyringError("the key is configured on the members; remove it from their configuration")
        del self._keys[index], self._ciphers[index], self.opened_by[index]

    def configure(self, lasting: tuple[bytes, ...]) -> None:
        """Replace the lasting keys. If one of the old ones encrypts, the first new one does from now on.

        Raises: KeyringError when a key is malformed, or there are too many.
        """
        gone = set(self.lasting) - set(lasting)
        follows = not self._keys or self._keys[0] in self.lasting
        for key in lasting:
            self.install(key)
        self.lasting = lasting
        if lasting and follows:
            self.use(lasting[0])
        for key in gone:
            if key != self._keys[0]:
                self.remove(key)

    def _index(self, key: bytes) -> int:
        try:
            return self._keys.index(key)
        except ValueError:
            raise KeyringError("the key is not installed") from None

    def seal(self, data: bytes, nonce: bytes, aad: bytes) -> bytes:
        """Encrypt data; returns nonce, ciphertext and tag."""
        return nonce + self._ciphers[0].encrypt(nonce, data, aad)

    def open(self, sealed: bytes, aad: bytes) -> bytes:
        """Decrypt data. Raises: DecodeError when no key fits or a byte was changed."""
        if len(sealed) < NONCE_BYTES + TAG_BYTES:
            raise DecodeError("malformed", "sealed data is cut")
        nonce, body = sealed[:NONCE_BYTES], sealed[NONCE_BYTES:]
        for index, cipher in enumerate(self._ciphers):
            try:
                plain = cipher.decrypt(nonce, body, aad)
            except InvalidTag:
                continue
            self.opened_by[index] += 1
            return plain
        raise DecodeError("no_key", "no key in the keyring can decrypt it")


def keys_to_json(keys: tuple[bytes, ...], lasting: tuple[bytes, ...] = ()) -> bytes:
    """The content of a keyring file: a JSON list of base64 texts, the primary key first."""
    texts = [
        _LASTING + fingerprint(key) if key in lasting else base64.b64encode(key).decode() for key in keys
    ]
    return (json.dumps(texts, indent=1) + "\n").encode()


def keys_from_json(data: bytes, lasting: tuple[bytes, ...] = ()) -> tuple[bytes, ...]:
    """Undo `keys_to_json`, without lasting keys that are configured no more. Raises: KeyringError."""
    known = {_LASTING + fingerprint(key): key for key in lasting}
    try:
        texts = json.loads(data)
        if not texts:
            raise KeyringError("a keyring file has at least one key")
        found = [
            known.get(text) if text.startswith(_LASTING) else base64.b64decode(text, validate=True)
            for text in texts
        ]
        if found[0] is None and lasting:  # a lasting key encrypted: its successor does now
            found[0] = lasting[0]
        keys = tuple(key for key in found if key is not None)
        Keyring(keys)
    except (ValueError, TypeError, AttributeError) as error:
        raise KeyringError("a keyring file is a JSON list of base64 keys") from error
    return keys
