"""The `http`, `ui` and `tls` blocks of the agent's configuration: their keys, settings and rules."""

import ipaddress
import re
from collections.abc import Callable
lazy import ssl

from daemon.config.settings import CERTIFICATE_TTL_MAX_S, AgentConfig, HttpSettings, TlsSettings
from daemon.jobspec.schema.blocks import Key, block
from daemon.model.networking.addresses import is_loopback, parse_ip

HEADERS = "http_api_response_headers"

# fmt: off
HTTP = block("http", "The HTTP API.",
    Key("enabled", "Serve HTTP, and give tasks their API socket."),
    Key("access",
        "What HTTP may do in a cluster without ACLs. `basic`: read services, health, metrics and public keys. `open`: "
        "everything, without a token. Set it on all servers; that of a node has no effect.",
        default="basic; `-dev`: open"),
    Key("address", "The IP address to listen on, at `ports.http`.",
        default="`bind_addr` if that is loopback, else 127.0.0.1"),
    Key("loopback", "Listen on 127.0.0.1 as well as on `address`. Every local user and task can then send requests."),
    Key("networks",
        'The networks whose requests are accepted, such as `["10.0.0.0/8"]`. Required for an address other than '
        "loopback."),
    Key("hosts", "The host names under which requests without TLS or an ACL token are accepted. With `tls.auto`, "
        "a server's certificate has them."),
    Key("origins", 'The origins that may use the API from a browser, such as `["https://dashboard.example.com"]`.'),
    Key("behind_tls_proxy",
        "Accept ACL tokens from other machines without TLS, because a proxy in front of the agent provides it."),
    struct=HttpSettings,
)
UI = block("ui", "The web UI, which is served with the HTTP API.",
    Key("enabled", "Serve the web UI at `/ui`. The HTTP API works without it.", field="serves_ui"),
    struct=HttpSettings,
)
TLS = block("tls", "TLS for the HTTP API. RPC is encrypted with the keys of `key_file`.",
    Key("http", "Serve HTTPS instead of HTTP.", default="that of `auto`"),
    Key("auto",
        "Get the certificate from the cluster's own CA, and renew it. The additional listener of `http.loopback` then "
        "serves plain HTTP."),
    Key("auto_ttl", "The lifetime of such a certificate, which is renewed after a third of it."),
    Key("rpc", "Only `false`: set `key_file` at the top level instead."),
    Key("cert_file", "The agent's certificate in PEM, followed by any intermediate ones.",
        default="required without `auto`"),
    Key("key_file", "Its private key in PEM, without a password.", default="required without `auto`"),
    Key("ca_file", "The CA certificates that client certificates are verified with."),
    Key("verify_https_client", "Require a client certificate that a CA in `ca_file` has signed."),
    Key("tls_min_version", "`tls12` or `tls13`."),
    Key("tls_cipher_suites", "The cipher suites of TLS 1.2, by their IANA names and separated by commas.",
        default="all with ECDHE and AEAD"),
    struct=TlsSettings,
)
# fmt: on

_ORIGIN = re.compile(r"https?://([a-z0-9._-]+|\[[0-9a-f:]+\])(:\d+)?")
_HOST = re.compile(r"[a-z0-9._-]+")
_HEADER = re.compile(r"[A-Za-z0-9_-]+: [ -~]*")
#: the server needs these for itself.
_OWN_HEADERS = (
    "connection",
    "content-encoding",
    "content-length",
    "content-type",
    "transfer-encoding",
    "upgrade",
)
_ANY_ORIGIN = "access-control-allow-origin"
_SUITES = {
    f"TLS_ECDHE_{key}_WITH_{iana}": f"ECDHE-{key}-{openssl}"
    for key in ("ECDSA", "RSA")
    for iana, openssl in (
        ("AES_128_GCM_SHA256", "AES128-GCM-SHA256"),
        ("AES_256_GCM_SHA384", "AES256-GCM-SHA384"),
        ("CHACHA20_POLY1305", "CHACHA20-POLY1305"),
        ("CHACHA20_POLY1305_SHA256", "CHACHA20-POLY1305"),
    )
}


def sent_headers(http: HttpSettings) -> dict[str, str]:
    """The configured headers, without one that would let any web page read the answers."""
    return {
        name: value.strip() for name, value in http.response_headers.items() if name.lower() != _ANY_ORIGIN
    }


def check_http(config: AgentConfig, need: Callable[..., None]) -> None:
    """Report the mistakes in both blocks."""
    http = config.http
    need(
        http.access in ("basic", "open"),
        "http.access",
        f'http.access is "basic" or "open", and not "{http.access}"',
    )
    message = 'http.access = "open" contradicts acl.enabled: with ACLs, tokens decide'
    need(http.access != "open" or not config.acl.enabled, "http.access", message, "remove one of the two")
    for host in http.hosts:
        message = f'"{host}" is not a host name without a port'
        need(bool(_HOST.fullmatch(host.lower())), "http.hosts", message, 'hosts = ["encamp.example.com"]')
    for origin in http.origins:
        message = f'"{origin}" is not the origin of one site'
        need(
            bool(_ORIGIN.fullmatch(origin.lower())),
            "http.origins",
            message,
            'origins = ["https://example.com"]',
        )
    for name, value in http.response_headers.items():
        is_valid = (
            _HEADER.fullmatch(f"{name}: {value}") and ":" not in name and name.lower() not in _OWN_HEADERS
        )
        need(
            bool(is_valid),
            HEADERS,
            f"{name!r} cannot be added to responses: use a header of your own, in plain ASCII",
        )
    _check_addresses(http, need)
    message = "all traffic between machines is encrypted with the keys from `encamp operator keygen`, and not with TLS"
    need(
        not config.tls.rpc,
        "tls.rpc",
        message,
        "remove this line, and set key_file at the top level to their path",
    )
    _check_tls(config.tls, need)


def _check_tls(tls: TlsSettings, need: Callable[..., None]) -> None:
    is_contradicted = tls.auto and bool(tls.cert_file or tls.key_file or not tls.http)
    need(
        not is_contradicted,
        "tls.auto",
        "tls.auto excludes cert_file, key_file and http = false",
        "remove one of them",
    )
    need(
        3 <= tls.auto_ttl_s <= CERTIFICATE_TTL_MAX_S, "tls.auto_ttl", "auto_ttl must be between 3s and 8760h"
    )
    if tls.http and not is_contradicted:
        try:
            server_context(tls)
        except ValueError as error:
            need(False, "tls", str(error))


def _check_addresses(http: HttpSettings, need: Callable[..., None]) -> None:
    if http.address and parse_ip(http.address) is None:
        message = f'http.address "{http.address}" is not an IP address'
        need(False, "http.address", message, 'address = "10.0.0.5"')
        return
    is_open = bool(http.address) and not is_loopback(http.address)
    message = f"anybody who can reach {http.address} could read the addresses of all services"
    advice = 'list the allowed networks: networks = ["10.0.0.0/8"]'
    need(not is_open or bool(http.networks), "http.address", message, advice)
    for network in http.networks:
        try:
            ipaddress.ip_network(network, strict=False)
        except ValueError:
            need(False, "http.networks", f'"{network}" is not a network', 'networks = ["10.0.0.0/8"]')


def http_warnings(config: AgentConfig) -> list[str]:
    """Warnings about valid settings."""
    found = []
    if config.http.access == "open" and not config.dev:
        found.append(
            'http.access is "open": every local user and task on the machines of this cluster, and everybody whom '
            "http.networks allows, is an operator; `acl { enabled = true }` requires tokens instead"
            if config.server.enabled
            else "http.access has no effect on a node: the setting of the servers decides"
        )
    if config.telemetry.require_token and config.server.enabled and not config.acl.enabled:
        found.append(
            "telemetry.require_token needs `acl { enabled = true }`: without ACLs, http.access decides"
        )
    if sent_headers(config.http).keys() != config.http.response_headers.keys():
        found.append("Access-Control-Allow-Origin is not sent: list the allowed origins in http.origins")
    return found


def server_context(tls: TlsSettings) -> ssl.SSLContext:
    """Read the certificate, its key and the CA. Raises: ValueError, with a message for the operator."""
    versions = {"tls12": ssl.TLSVersion.TLSv1_2, "tls13": ssl.TLSVersion.TLSv1_3}
    if tls.tls_min_version not in versions:
        raise ValueError(f'tls_min_version is "tls12" or "tls13", and not "{tls.tls_min_version}"')
    suites = tls.tls_cipher_suites.replace(",", " ").split() or _SUITES
    if unknown := set(suites) - _SUITES.keys():
        raise ValueError(
            f"the cipher suite {min(unknown)} is not supported; use some of {', '.join(_SUITES)}"
        )
    if not (tls.auto or (tls.cert_file and tls.key_file)):
        raise ValueError(
            "tls.http needs cert_file and key_file; `encamp tls cert create -server` creates them, or set auto = true"
        )
    if tls.verify_https_client and not tls.ca_file:
        raise ValueError(
            "verify_https_client needs ca_file, with the CA that signs the certificates of clients"
        )
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = versions[tls.tls_min_version]
    context.set_ciphers(":".join(_SUITES[each] for each in suites))
    files = "cert_file and key_file must be a certificate and its unencrypted key in PEM"
    try:
        # without a password, OpenSSL would ask for one on the terminal
        if tls.cert_file:
            context.load_cert_chain(tls.cert_file, tls.key_file, password="")
        if tls.verify_https_client:
            files = "ca_file must be a file with certificates in PEM"
            context.load_verify_locations(tls.ca_file)
            context.verify_mode = ssl.CERT_REQUIRED
    except OSError as error:
        raise ValueError(f"{files}: {error.strerror}") from None
    return context
