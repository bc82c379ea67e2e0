"""Functions from the library sprig that need randomness: random texts, password hashes, encryption.

Theory: a template is rendered again whenever its data changes, and a different text restarts the task. So random values
must repeat. Each is derived with SHAKE256 from a secret seed, the call's function and arguments, and the number of
equal calls before it. Other calls that come and go with the data therefore change nothing.
Source: FIPS 202; the Master Password algorithm, version 3, for derivePassword.
"""

import base64
import hashlib
import hmac
import string
from collections import Counter
from collections.abc import Iterator

lazy import bcrypt

from daemon.template.budget import bounded
from daemon.template.calls import Functions
from daemon.template.constants import bytes_of, text_of
lazy from daemon.template.functions.crypto import aes_cbc

_BASE64 = string.ascii_uppercase + string.ascii_lowercase + string.digits
_TO_BCRYPT = bytes.maketrans(f"{_BASE64}+/".encode(), f"./{_BASE64}".encode())
_BCRYPT_BYTES_MAX = 72
_AES_BLOCK = 16
_CHARACTERS_MAX = 1 << 16


class Draws:
    """The random functions of one render."""

    def __init__(self, seed: bytes) -> None:
        self._seed = seed
        self._calls: Counter[bytes] = Counter()

    def draw(self, count: int, *call: str | int) -> bytes:
        """So many bytes for the next call that has this name and these arguments."""
        key = hashlib.sha256(ascii(call).encode()).digest()
        self._calls[key] += 1
        return hashlib.shake_256(self._seed + key + self._calls[key].to_bytes(8)).digest(count)

    def _numbers(self, count: int, *call: str | int) -> Iterator[int]:
        """128 bits each, so that their remainders have no measurable bias."""
        if count > _CHARACTERS_MAX:
            raise ValueError(f"at most {_CHARACTERS_MAX:,} characters are possible, not {count:,}")
        data = self.draw(16 * max(count, 0), count, *call)
        return (int.from_bytes(data[at : at + 16]) for at in range(0, len(data), 16))

    def _text(self, count: int, alphabet: str) -> str:
        return "".join(alphabet[number % len(alphabet)] for number in self._numbers(count, alphabet))

    def alpha_numeric(self, count: int) -> str:
        return self._text(count, string.ascii_letters + string.digits)

    def alpha(self, count: int) -> str:
        return self._text(count, string.ascii_letters)

    def numeric(self, count: int) -> str:
        return self._text(count, string.digits)

    def printable(self, count: int) -> str:
        return self._text(count, "".join(map(chr, range(32, 127))))

    def base64_bytes(self, count: int) -> str:
        bounded(count)
        return base64.b64encode(self.draw(count, "bytes", count)).decode()

    def integer(self, low: int, high: int) -> int:
        """`high` is excluded."""
        if high <= low:
            raise ValueError(f"the upper bound must be greater than {low}, not {high}")
        return low + next(self._numbers(1, "int", low, high)) % (high - low)

    def shuffle(self, text: str) -> str:
        ranked = zip(self._numbers(len(text), "shuffle", text), text, strict=True)
        return "".join(char for _, char in sorted(ranked))

    def uuid4(self) -> str:
        data = bytearray(self.draw(16, "uuid"))
        data[6], data[8] = data[6] & 0x0F | 0x40, data[8] & 0x3F | 0x80
        return "-".join(data[start:end].hex() for start, end in ((0, 4), (4, 6), (6, 8), (8, 10), (10, 16)))

    def bcrypt(self, password: str) -> str:
        if len(bytes_of(password)) > _BCRYPT_BYTES_MAX:
            raise ValueError(f"bcrypt accepts passwords of at most {_BCRYPT_BYTES_MAX} bytes")
        salt = base64.b64encode(self.draw(16, "bcrypt", password)).rstrip(b"=").translate(_TO_BCRYPT)
        return bcrypt.hashpw(bytes_of(password), b"$2a$10$" + salt).decode()

    def htpasswd(self, user: str, password: str) -> str:
        if ":" in user:
            raise ValueError("the name of a user cannot contain a colon")
        return f"{user}:{self.bcrypt(password)}"

    def encrypt_aes(self, password: str, text: str) -> str:
        """AES-256 in CBC mode with PKCS #7 padding; the IV comes first."""
        if not text:
            return ""
        iv, data = self.draw(_AES_BLOCK, "aes", password, text), bytes_of(text)
        padding = _AES_BLOCK - len(data) % _AES_BLOCK
        return base64.b64encode(
            iv + aes_cbc(password, iv, data + bytes([padding]) * padding, encrypts=True)
        ).decode()


def decrypt_aes(password: str, text: str) -> str:
    if not text:
        return ""
    data = base64.b64decode(text)
    plain = aes_cbc(password, data[:_AES_BLOCK], data[_AES_BLOCK:], encrypts=False)
    if not plain or not 1 <= plain[-1] <= _AES_BLOCK or not plain.endswith(plain[-1:] * plain[-1]):
        raise ValueError("the password is wrong, or the text is not a result of sprig_encryptAES")
    return text_of(plain[: -plain[-1]])


_SCOPE = b"com.lyndir.masterpassword"
_CONSONANTS, _VOWELS = "BCDFGHJKLMNPQRSTVWXYZ", "AEIOU"
_CLASSES = {
    "V": _VOWELS, "C": _CONSONANTS, "v": _VOWELS.lower(), "c": _CONSONANTS.lower(), "n": string.digits,
    "a": _VOWELS + _VOWELS.lower() + _CONSONANTS + _CONSONANTS.lower(), "o": "@&%?,=[]_:-+*$#!'^~;()/.",
}  # fmt: skip
_CLASSES["x"] = _CLASSES["a"] + string.digits + "!@#$%^&*()"
#: three syllables, of which one is followed by a digit and a symbol.
_LONG = [
    "".join(syllable + "no" * (at == marked) for at, syllable in enumerate(syllables.split()))
    for syllables in (
        "Cvcv Cvcv Cvcv", "Cvcc Cvcv Cvcv", "Cvcv Cvcc Cvcv", "Cvcv Cvcv Cvcc", "Cvcc Cvcc Cvcv", "Cvcv Cvcc Cvcc",
        "Cvcc Cvcv Cvcc",
    )
    for marked in range(3)
]  # fmt: skip
_PATTERNS = {
    "maximum": ["ano" + "x" * 17, "a" + "x" * 17 + "no"], "long": _LONG, "medium": ["CvcnoCvc", "CvcCvcno"],
    "short": ["Cvcn"], "basic": ["aaanaaan", "aannaaan", "aaannaaa"], "pin": ["nnnn"],
}  # fmt: skip


def derive_password(counter: int, kind: str, password: str, user: str, site: str) -> str:
    if kind not in _PATTERNS:
        raise ValueError(f"there is no kind of password {kind!r}; there are: {', '.join(_PATTERNS)}")

    def scoped(text: str) -> bytes:
        return _SCOPE + len(bytes_of(text)).to_bytes(4) + bytes_of(text)

    key = hashlib.scrypt(bytes_of(password), salt=scoped(user), n=1 << 15, r=8, p=2, maxmem=1 << 26)
    seed = hmac.digest(key, scoped(site) + counter.to_bytes(4), "sha256")
    pattern = _PATTERNS[kind][seed[0] % len(_PATTERNS[kind])]
    return "".join(_CLASSES[each][seed[at] % len(_CLASSES[each])] for at, each in enumerate(pattern, 1))


FUNCTIONS: Functions = {"decryptAES": decrypt_aes, "derivePassword": derive_password}
DRAWS: Functions = {
    "randAlphaNum": Draws.alpha_numeric, "randAlpha": Draws.alpha, "randNumeric": Draws.numeric,
    "randAscii": Draws.printable, "randBytes": Draws.base64_bytes, "randInt": Draws.integer, "shuffle": Draws.shuffle,
    "uuidv4": Draws.uuid4, "bcrypt": Draws.bcrypt, "htpasswd": Draws.htpasswd, "encryptAES": Draws.encrypt_aes,
}  # fmt: skip
