"""Encrypter: seals and opens variables with the root keys in the state.

Theory: root keys are random. The log, snapshots and backups hold them only wrapped, with a key that follows from each
cluster key in the servers' key files. So whoever has a backup and no key file can read no variable. Every server can
open variables; only the leader seals them, before they are proposed.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from msgspec.structs import replace

from daemon.model.errors import InvalidInput, Unavailable
from daemon.model.security.acl import Sealed
from daemon.model.security.variable import RootKey, SealedVariable, Variable, with_items
from daemon.server.context import Ids
from daemon.server.variables import sealing, tokens
from daemon.server.variables.sealing import WrappingKeys
from daemon.state.state import State

#: () -> a new key that signs, and its public half.
MakeSigning = Callable[[], tuple[bytes, str]]


class Encrypter:
    """Uses the state's root keys, with the wrapping keys that this server was given."""

    def __init__(
        self,
        state: State,
        ids: Ids,
        keys: WrappingKeys | None = None,
        make_signing: MakeSigning = tokens.new_signing_key,
    ) -> None:
        #: makes a key for tokens, in a thread.
        self.make_signing = make_signing
        self._state = state
        self._ids = ids
        self._keys = keys or WrappingKeys((ids.secret(sealing.KEY_BYTES),))
        #: id -> root key.
        self._opened: dict[str, bytes] = {}

    def use(self, keys: WrappingKeys) -> None:
        """Open and wrap root keys with these from now on. Raises: InvalidInput, when they cannot open them."""
        _check(keys, self._state.variables.root_keys, "the variables of this cluster")
        self._keys = keys

    @property
    def wrapping_keys(self) -> tuple[bytes, ...]:
        return self._keys.in_use

    def check(self) -> None:
        """Raises InvalidInput, unless all root keys can be opened."""
        _check(self._keys, self._state.variables.root_keys, "the variables of this cluster")

    def check_backup(self) -> None:
        """Like `check`, for the backup that is arriving."""
        _check(self._keys, self._state.variables.arriving_root_keys, "the variables in this backup")

    def new_key(self, now_ns: int, signing: bytes, modulus: str) -> RootKey:
        """A new root key, wrapped, with a new key for tokens."""
        key_id, secret = self._ids.new(), self._ids.secret(sealing.KEY_BYTES)
        sealed = sealing.wrap(secret, self._ids.secret(sealing.NONCE_BYTES), f"signing {key_id}", signing)
        key = RootKey(id=key_id, create_time_ns=now_ns, signing=sealed, modulus=modulus)
        return self._wrapped(key, secret)

    def sign(self, claims: Mapping[str, Any], now_ns: int) -> str:
        """A token with these claims. Raises: Unavailable, when there is no key yet."""
        keys = self._state.variables.root_keys
        key = next((each for each in keys if each.signs_from_ns <= now_ns), None) or self._newest()
        signing = sealing.unwrap(self._secret_of(key.id), f"signing {key.id}", key.signing)
        if signing is None:
            raise Unavailable(
                "the key that signs tokens is damaged; `encamp operator root keyring rotate` creates a new one"
            )
        return tokens.sign(signing, key.id, claims)

    def _newest(self) -> RootKey:
        keys = self._state.variables.root_keys
        if not keys:
            raise Unavailable(
                "this cluster has no key for variables and tokens yet; try again", retry_after_s=1
            )
        return keys[0]

    def wrapped_anew(self, key: RootKey) -> RootKey:
        """The same root key, wrapped with exactly the wrapping keys in use."""
        if key.wrapped.keys() == {sealing.wrapping_id(each) for each in self._keys.in_use}:
            return key
        return self._wrapped(key, self._secret_of(key.id))

    def _wrapped(self, key: RootKey, secret: bytes) -> RootKey:
        return replace(
            key,
            wrapped={
                sealing.wrapping_id(each): sealing.wrap(
                    each, self._ids.secret(sealing.NONCE_BYTES), key.id, secret
                )
                for each in self._keys.in_use
            },
        )

    def seal(self, variable: Variable) -> SealedVariable:
        """The variable as it is stored. Raises: Unavailable, when there is no root key yet."""
        key_id = self._newest().id
        return SealedVariable(
            namespace=variable.namespace,
            path=variable.path,
            jobs=variable.jobs,
            key_id=key_id,
            data=sealing.seal(
                self._secret_of(key_id),
                self._ids.secret(sealing.NONCE_BYTES),
                sealing.place(variable.namespace, variable.path),
                variable.items,
            ),
            modify_index=variable.modify_index,
        )

    def open(self, sealed: SealedVariable) -> Variable:
        """The variable as it is read, without the id of its lock. Raises: Unavailable, when it cannot be opened."""
        items: dict[str, str] | None = {}
        if sealed.data:
            place = sealing.place(sealed.namespace, sealed.path)
            items = sealing.unseal(self._secret_of(sealed.key_id), place, sealed.data)
        if items is None:
            raise Unavailable(
                f"the variable {sealed.path!r} is damaged on this server; read it from another server, and "
                "write it again"
            )
        return with_items(sealed.stub, items)

    def seal_secret(self, table: str, key: str, text: str) -> Sealed:
        """The secret of one row of a table, as it is stored. Raises: Unavailable, when there is no root key yet."""
        key_id, nonce = self._newest().id, self._ids.secret(sealing.NONCE_BYTES)
        return Sealed(
            key_id=key_id, data=sealing.wrap(self._secret_of(key_id), nonce, f"{table} {key}", text.encode())
        )

    def open_secret(self, table: str, key: str, sealed: Sealed) -> str:
        """The secret of that row. Raises: Unavailable, when it cannot be opened."""
        data = sealing.unwrap(self._secret_of(sealed.key_id), f"{table} {key}", sealed.data)
        if data is None:
            raise Unavailable(
                f"the secret of {key} is damaged on this server; ask another server, or replace it"
            )
        return data.decode()

    def _secret_of(self, key_id: str) -> bytes:
        if key_id not in self._opened:
            key = next((each for each in self._state.variables.root_keys if each.id == key_id), None)
            secret = _opened(self._keys, key) if key is not None else None
            if secret is None:
                raise Unavailable(
                    "this server's key_file cannot open the key of this variable; it needs the cluster key with which "
                    "the other servers run"
                )
            self._opened[key_id] = secret
        return self._opened[key_id]


def _check(keys: WrappingKeys, root_keys: Iterable[RootKey], what: str) -> None:
    if any(_opened(keys, key) is None for key in root_keys):
        raise InvalidInput(
            f"key_file cannot open {what}, because they were encrypted under another cluster key: add that key to the "
            "file, after the one in use"
        )


def _opened(keys: WrappingKeys, root_key: RootKey) -> bytes | None:
    for each in (*keys.in_use, *keys.former):
        data = root_key.wrapped.get(sealing.wrapping_id(each))
        if data is not None:
            return sealing.unwrap(each, root_key.id, data)
    return None
