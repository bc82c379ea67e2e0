"""`python -m daemon.acme_client SECONDS`: one step at an ACME certificate authority, with JSON on stdin and stdout.

It is a process of its own because the library blocks, and is large. The ingress nodes respond to every challenge of
the account, so nothing has to be published for an order.
"""

import http.client
import json
import secrets
import signal
import socket
import sys
import time
from contextlib import closing, suppress
from datetime import datetime, timedelta
from typing import Any
from urllib.parse import urljoin, urlsplit

lazy import dns
lazy import dns.resolver
lazy from acme import challenges, crypto_util, errors, messages
lazy from acme.client import ClientNetwork, ClientV2
lazy from cryptography import x509
lazy from josepy import b64, json_util, jwa, jwk

from daemon.model.networking.ingress import CHALLENGE_PATH
from plugins.syscalls import memfd_create
from plugins.tls import client_context, configure_libraries

Json = dict[str, Any]
_ADDRESSES_MAX, _CHECK_S, _REQUEST_S, _ORDER_S = 8, 4, 20, 90
_REDIRECTS_MAX = 10
_PORTS = {"http": 80, "https": 443}
#: the leader stores 500 characters of a problem, and the remedy comes last.
_DETAILS_MAX = 300
_ANOTHER_SERVER = (
    "point all A and AAAA records of the name at ingress nodes, or let your proxy pass the challenge on"
)
#: by the type of a failed challenge. Source: RFC 8555, section 6.7.
_REMEDIES = {
    "connection": "point all A and AAAA records of the name at ingress nodes, and open their port 80 to the authority",
    "dns": "give the name a public A or AAAA record that points at an ingress node, and check its name servers",
    "unauthorized": _ANOTHER_SERVER,
    "incorrectResponse": _ANOTHER_SERVER,
    "tls": _ANOTHER_SERVER,
    "caa": "allow this authority in the CAA records of the domain",
}


def _addresses(host: str, resolver: str) -> list[str]:
    if not resolver:
        return sorted({str(each[4][0]) for each in socket.getaddrinfo(host, 80)})
    server = urlsplit(f"//{resolver}")
    names = dns.resolver.make_resolver_at(server.hostname or "", server.port or 53)
    return sorted(names.resolve_name(host, lifetime=2 * _CHECK_S).addresses())


class _BadRedirect(Exception):
    """The text completes "a server redirects the challenge"."""


def _get(url: str, address: str) -> tuple[bytes, str]:
    """The beginning of the body, and the target of a redirect. Raises: OSError, HTTPException."""
    parts = urlsplit(url)
    with closing(http.client.HTTPConnection(address, _PORTS[parts.scheme], timeout=_CHECK_S)) as connection:
        connection.connect()
        if parts.scheme == "https":
            # an authority accepts any certificate here, because the name has none yet
            context = client_context(verify=False)
            connection.sock = context.wrap_socket(connection.sock, server_hostname=parts.hostname)
        connection.request("GET", parts.path, headers={"Host": parts.hostname or ""})
        response = connection.getresponse()
        is_redirect = 300 <= response.status < 400
        return response.read(200), response.getheader("Location", "") if is_redirect else ""


def _fetch_challenge(host: str, address: str, token: str, resolver: str) -> bytes:
    """Follows only redirects that keep the path, so that a job's name cannot make the leader request any URL.

    Raises: OSError, HTTPException, _BadRedirect.
    """
    path = CHALLENGE_PATH + token
    url = f"http://{host}{path}"
    body, location = _get(url, address)
    for _ in range(_REDIRECTS_MAX):
        if not location:
            return body
        try:
            url = urljoin(url, location)
            parts = urlsplit(url)
            if (
                parts.scheme not in _PORTS
                or parts.port not in (None, _PORTS[parts.scheme])
                or parts.path != path
            ):
                raise ValueError("a redirect must keep the path, and use port 80 or 443")
            if parts.hostname != host:
                host = parts.hostname or ""
                address = _addresses(host, resolver)[0]
            body, location = _get(url, address)
        except Exception as error:
            raise _BadRedirect(f"to {url.replace(token, 'TOKEN')[:200]!r}, which fails: {error}") from None
    raise _BadRedirect("in a loop")


def check(asked: Json) -> Json:
    """Request a challenge as the authority would. An address that does not respond may be a node that is down."""
    host, token = asked["host"], secrets.token_urlsafe()
    try:
        addresses = _addresses(host, asked["resolver"])[:_ADDRESSES_MAX]
    except Exception as error:
        return {"problem": f"DNS has no address for {host} ({error}); point the name at the ingress nodes"}
    reached = False
    for address in addresses:
        try:
            body = _fetch_challenge(host, address, token, asked["resolver"])
        except _BadRedirect as error:
            return {
                "problem": f"{host} resolves to {address}, where a server redirects the challenge {error}"
            }
        except OSError, http.client.HTTPException:
            continue
        if body != f"{token}.{asked['thumbprint']}".encode():
            return {
                "problem": f"DNS points elsewhere: {host} resolves to {address}, where another server responds"
            }
        reached = True
    why = f"{host} resolves to {', '.join(addresses)}, where nothing responds on port 80; check DNS and the firewall"
    return {} if reached else {"problem": why}


def _client(asked: Json, result: Json) -> ClientV2:
    class Renewal(messages.NewOrder):
        """The library lacks this field of RFC 9773."""

        replaces: str = json_util.field("replaces")

    class Network(ClientNetwork):
        def post(self, *args: Any, **kwargs: Any) -> Any:
            """Name the certificate that an order replaces. Without that, it counts against the rate limits."""
            url, body, *others = args
            replaced = asked.get("replaces")
            if isinstance(body, messages.NewOrder) and replaced and "renewalInfo" in directory.to_json():
                # it is refused if an earlier order has replaced the certificate, or another account has ordered that
                with suppress(messages.Error, errors.ConflictError, x509.ExtensionNotFound):
                    renewal = Renewal(identifiers=body.identifiers, replaces=_certificate_id(replaced))
                    return self._post(url, renewal, *others, **kwargs)
            return self._post(*args, **kwargs)

        def _post(self, *args: Any, **kwargs: Any) -> Any:
            """The library retries a stale nonce only once."""
            try:
                return super().post(*args, **kwargs)
            except messages.Error as error:
                if error.code != "badNonce":
                    raise
            return super().post(*args, **kwargs)

    def note_limit(response: Any, **_: Any) -> None:
        if response.status_code in (429, 503):
            result["retry_after_s"] = ClientV2.retry_after(response, 0).timestamp() - time.time()

    configure_libraries()
    roots: Any = True
    if asked["ca"]:
        roots = f"/proc/self/fd/{memfd_create('roots')}"
        with open(roots, "w") as file:
            file.write(asked["ca"])
    key = jwk.JWK.load(asked["account_key"].encode())
    result["thumbprint"] = b64.b64encode(key.thumbprint()).decode()
    network = Network(key, alg=jwa.ES256, verify_ssl=roots, user_agent="encamp", timeout=_REQUEST_S)
    network.session.hooks["response"].append(note_limit)
    directory = ClientV2.get_directory(asked["directory"], network)
    return ClientV2(directory, network)


def _certificate_id(chain: str) -> str:
    """RFC 9773, section 4.1: the key identifier of the issuer, and the serial number as DER encodes it."""
    certificate = x509.load_pem_x509_certificate(chain.encode())
    issuer = certificate.extensions.get_extension_for_class(x509.AuthorityKeyIdentifier).value
    serial = certificate.serial_number
    parts = issuer.key_identifier or b"", serial.to_bytes(serial.bit_length() // 8 + 1)
    return ".".join(b64.b64encode(part).decode() for part in parts)


def _sign_in(client: ClientV2, email: str) -> None:
    wanted = messages.NewRegistration.from_data(email=email, terms_of_service_agreed=True)
    try:
        client.new_account(wanted)
    except errors.ConflictError as known:
        client.net.account = messages.RegistrationResource(uri=known.location, body=messages.Registration())


def _order(client: ClientV2, host: str, key: str) -> str:
    order = client.new_order(crypto_util.make_csr(key.encode(), [host]))
    for authorization in order.authorizations:
        for each in (
            authorization.body.challenges if authorization.body.status == messages.STATUS_PENDING else ()
        ):
            if isinstance(each.chall, challenges.HTTP01):
                client.answer_challenge(each, each.response(client.net.key))
    # the library compares local times
    deadline = datetime.now() + timedelta(seconds=_ORDER_S)
    return client.poll_and_finalize(order, deadline).fullchain_pem


def _renewals(client: ClientV2, chains: dict[str, str]) -> Json:
    """For each certificate: when the authority wants it renewed, and when to ask again."""
    result: Json = {"renewals": {}}
    for id_, chain in chains.items():
        try:
            renewal, again = client.renewal_time(chain.encode())
        except errors.ARIError as error:
            result["problem"] = f"{id_}: {error.__cause__ or error}"
            continue
        result["renewals"][id_] = {"ask_s": again.timestamp()}
        if renewal is not None:
            result["renewals"][id_]["renew_s"] = renewal.timestamp()
    return result


def _not_validated(problems: list[messages.Error]) -> str:
    """The authority's reasons, and the remedies for their types."""
    details = "; ".join(str(each.detail) for each in problems)[:_DETAILS_MAX]
    remedies = dict.fromkeys(_REMEDIES[each.code] for each in problems if each.code in _REMEDIES)
    return "; ".join([f"the authority cannot validate the name: {details}", *remedies])


def at_authority(asked: Json) -> Json:
    """The steps `terms`, `renewal_info`, `register` and `order`."""
    result: Json = {}
    try:
        client = _client(asked, result)
        if asked["step"] == "terms":
            return {"terms": client.directory.meta.terms_of_service}
        if asked["step"] == "renewal_info":
            return _renewals(client, asked["chains"])
        _sign_in(client, asked["email"])
        if asked["step"] == "order":
            result["chain"] = _order(client, asked["host"], asked["key"])
        elif client.net.account is not None:
            client.update_registration(
                client.net.account, messages.Registration.from_data(email=asked["email"])
            )
    except errors.ValidationError as error:
        found = (each.error for failed in error.failed_authzrs for each in failed.body.challenges)
        result["problem"] = _not_validated([each for each in found if each])
    except (messages.Error, errors.IssuanceError) as error:
        refusal = error.error if isinstance(error, errors.IssuanceError) else error
        result["problem"] = f"the authority refuses: {refusal.detail} ({refusal.code})"
    except Exception as error:
        # each library wraps the cause in a longer message
        cause: BaseException = error
        while cause.__context__ is not None:
            cause = cause.__context__
        shown = cause if isinstance(cause, OSError) else error
        result["problem"] = f"the request to the authority has failed: {str(shown) or type(shown).__name__}"
    return result


if __name__ == "__main__":
    # in case the server dies before it can kill this process
    signal.alarm(int(sys.argv[1]))
    request = json.load(sys.stdin)
    json.dump(check(request) if request["step"] == "check" else at_authority(request), sys.stdout)
