"""Gets and renews the certificates of routes: from the cluster's authority, and by ACME.

Theory: an order is recorded before it is placed, so neither a crash nor a series of elections can exceed the rate
limits of the authority. A certificate that no route uses stays until it expires, for a job that comes back. The copy
of a variable's certificate is also removed when the variable is purged.
"""

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Iterable, Iterator
from itertools import islice
from typing import Any

from msgspec.structs import asdict, replace

from daemon.aio.helper import run_helper
from daemon.aio.scope import Scope
from daemon.model.base import NS_PER_S
from daemon.model.errors import EncampError, InvalidInput
from daemon.model.monitoring.fault import Subject
from daemon.model.networking.connect import AUTHORITY as MESH
from daemon.model.networking.ingress import AcmeSettings, Attempts, HostCertificate
from daemon.model.networking.intention import parts, spiffe_id
from daemon.model.networking.route import ACME, CLUSTER, INGRESS_IDENTITY
from daemon.server.auth.tokens import TokenStore
from daemon.server.authorities.store import Authorities
from daemon.server.context import ServerContext
from daemon.server.controllers.base import Controller
from daemon.server.controllers.ingress.renewal_info import RenewalInfo
from daemon.server.controllers.ingress.routes import CLIENT_ID, DEFAULT_ID, RouteController, Served
from daemon.state.commands import CertificatesUpdate, IngressAcmePut
from daemon.state.table import Table
lazy from daemon.server.authorities.signing import Names
lazy from daemon.server.controllers.ingress.pem import checked, new_key

#: the request and the result of daemon/acme_client.py.
AskAcme = Callable[[dict[str, Any]], Awaitable[dict[str, Any]]]
#: not the authority of the HTTP API, because jobs choose the names that this one signs.
AUTHORITY = "routes"
_TTL_NS = 90 * 86400 * NS_PER_S
_BATCH, _AT_ONCE = 100, 2
_DEADLINE_S, _RECHECK_S = 150, 20.0
_CLOCK_SLACK_NS = 30 * NS_PER_S
#: the first and the longest wait. Let's Encrypt allows five failed validations of a name in an hour.
_AFTER_CHECK_S, _AFTER_ORDER_S = (5, 600), (300, 6 * 3600)
_RETRY_AFTER_MAX_S = 7 * 86400


async def ask_acme(request: dict[str, Any]) -> dict[str, Any]:
    """Run the ACME client for one request. A failure is returned under the key `problem`."""
    try:
        return dict(json.loads(await run_helper("daemon.acme_client", request, _DEADLINE_S)))
    except (OSError, ValueError) as error:
        return {"problem": str(error)}


def due_ns(row: HostCertificate | None, issuer: str) -> int:
    """When to get another certificate. Pure."""
    if row is None:
        return 0
    # a certificate of another issuer is replaced as soon as the next attempt is allowed
    renew_ns = row.renew_ns if row.issuer == issuer else 0
    return max(row.attempts.next_ns, renew_ns)


def _must_sign(row: HostCertificate | None, root_id: str, now_ns: int) -> bool:
    """Whether a certificate is due, or is not valid yet because a clock that was ahead has issued it."""
    is_from_future = row is not None and row.issued_ns > now_ns + _CLOCK_SLACK_NS
    return is_from_future or due_ns(row, root_id) <= now_ns


def _is_copy(row: HostCertificate | None, path: str, chain: str) -> bool:
    return row is not None and row.issuer == path and row.chain == chain


def _wait_ns(failures: int, first_s: int, longest_s: int) -> int:
    return min(longest_s, first_s << min(failures, 20)) * NS_PER_S


class CertificateController(Controller):
    """Signs, orders and deletes the certificates of routes. Idle without routes."""

    work = "certificates"
    log = logging.getLogger("encamp.ingress")
    failure = "storing the certificates of routes failed and will be retried"

    def __init__(
        self, context: ServerContext, routes: RouteController, tokens: TokenStore, ask: AskAcme
    ) -> None:
        super().__init__(context)
        self._routes = routes
        self._authorities = Authorities(context, tokens.encrypter, tokens.need_key)
        self._tokens = tokens
        self._ask = ask
        self._scope = Scope(
            "orders", on_failure=lambda host, error: self.log.error("%s", host, exc_info=error)
        )
        self._busy: set[str] = set()
        self._renewal_info = RenewalInfo()
        self._is_asking = False
        routes.on_config = self.wake

    async def run(self) -> None:
        async with self._scope:
            await super().run()

    async def reconcile(self) -> float | None:
        """Store what the leader can issue or delete by itself. When nothing of that is left, order by ACME."""
        self._routes.refresh()
        served = self._routes.served
        view = self._context.state.routes
        now_ns = self._context.clock.wall_ns()
        rows = view.certificates
        acme = view.settings.acme
        cluster_signed = self._signed_by_cluster()
        root_ids = {}
        for name in sorted(set(cluster_signed.values())):
            authority = await self._authorities.ensure(name)
            root_ids[name] = authority.signing_root.id
        acme_ids: set[str] = set()
        if acme is not None:
            acme_ids = {
                f"{ACME}/{host}" for host, certificate in served.items() if certificate.wanted == ACME
            }

        to_sign = [
            (id_, name)
            for id_, name in cluster_signed.items()
            if _must_sign(rows.get(id_), root_ids[name], now_ns)
        ]
        unused = (row for row in rows.values() if row.id not in cluster_signed and row.id not in acme_ids)
        deleted = sorted(row.id for row in unused if max(row.expires_ns, row.attempts.next_ns) < now_ns)
        copies = tuple(self._missing_copies(served.values(), rows, now_ns))
        signed = (
            self._isolate(self._subject(id_), self._sign, id_, name, root_ids[name]) for id_, name in to_sign
        )
        issued = tuple(islice(filter(None, signed), _BATCH))
        if issued or deleted or copies:
            await self._store(issued=issued + copies[:_BATCH], deleted=tuple(deleted))
            return 0

        if acme is not None and not self._context.state.volumes.writer.is_rehearsal:
            acme_rows = {id_: rows.get(id_) for id_ in sorted(acme_ids)}
            self._refresh_renewal_info(acme_rows.values(), acme, now_ns)
            wait_s = self._start_orders(acme_rows, acme, now_ns)
            if wait_s is not None:
                return wait_s
        return _RECHECK_S if rows else None

    def _subject(self, id_: str) -> Subject:
        """The job whose route needs this certificate. Those of the cluster itself have none."""
        host = id_.partition("/")[2]
        claims = (backend.claim for backend in self._routes.backends.values())
        claim = next((each for each in claims if each.route.host == host), None)
        return (
            Subject.job(claim.namespace, claim.job_id)
            if claim and claim.job_id
            else Subject("cluster", id=id_)
        )

    def _signed_by_cluster(self) -> dict[str, str]:
        """The ids of the certificates that the cluster signs itself, each with the name of its authority."""
        served = self._routes.served
        own = {
            f"{CLUSTER}/{host}": AUTHORITY
            for host, certificate in served.items()
            if certificate.source in ("", CLUSTER)
        }
        if served:
            own[DEFAULT_ID] = AUTHORITY
        if MESH in self._routes.authorities:
            own[CLIENT_ID] = MESH
        return own

    def _missing_copies(
        self, certificates: Iterable[Served], rows: Table[str, HostCertificate], now_ns: int
    ) -> Iterator[HostCertificate]:
        """New rows for the valid certificates from variables whose copies are missing or outdated."""
        for served in certificates:
            pair = served.pair
            if not served.copy_id or pair is None or served.expires_ns <= now_ns:
                continue
            if not _is_copy(rows.get(served.copy_id), served.source, pair.chain):
                yield self._row(served.copy_id, pair.chain, pair.key, served.source, served.expires_ns)

    def _refresh_renewal_info(
        self, rows: Iterable[HostCertificate | None], acme: AcmeSettings, now_ns: int
    ) -> None:
        """Ask the authority in the background when to renew its certificates, if that question is due."""
        if self._is_asking:
            return
        issued = [row for row in rows if row is not None and row.issuer == acme.directory]
        if due := self._renewal_info.due(issued, now_ns):
            self._is_asking = True
            self._scope.spawn(self._ask_for_renewal_info(due, acme), "renewal information")

    def _start_orders(
        self, rows: dict[str, HostCertificate | None], acme: AcmeSettings, now_ns: int
    ) -> float | None:
        """Start the orders that are due. Returns the seconds until the next check; None if all have started."""
        schedule = sorted((self._order_ns(rows[id_], acme), id_) for id_ in rows.keys() - self._busy)
        for at_ns, id_ in schedule:
            if at_ns > now_ns:
                return min(_RECHECK_S, (at_ns - now_ns) / NS_PER_S)
            if len(self._busy) >= _AT_ONCE or not self._can_answer_challenges():
                return 0.5
            self._busy.add(id_)
            self._scope.spawn(self._attempt(id_, acme), id_)
        return None

    def _order_ns(self, row: HostCertificate | None, acme: AcmeSettings) -> int:
        """When to order a certificate: at the usual time, or earlier if the authority asks for that."""
        usual_ns = due_ns(row, acme.directory)
        if row is None:
            return usual_ns
        return min(usual_ns, max(row.attempts.next_ns, self._renewal_info.renew_ns(row)))

    async def _ask_for_renewal_info(self, rows: list[HostCertificate], acme: AcmeSettings) -> None:
        try:
            chains = {row.id: row.chain for row in rows}
            request = {"step": "renewal_info", "account_key": self._account_key(), "chains": chains}
            result = await self._ask(asdict(acme) | request)
        finally:
            self._is_asking = False
        if problem := result.get("problem"):
            self.log.warning("cannot ask the authority when to renew certificates: %s", problem)
        self._renewal_info.note(rows, result.get("renewals", {}), self._context.clock.wall_ns())
        self.wake()

    def _can_answer_challenges(self) -> bool:
        """Whether all working ingress nodes have loaded the response to challenges."""
        routes = self._routes
        reports = [
            each for node, each in routes.nodes() if each and not each.problem and routes.is_approved(node)
        ]
        return bool(reports) and all(each.version == routes.config_version for each in reports)

    async def _store(self, **fields: Any) -> None:
        await self._context.propose(CertificatesUpdate(time_ns=self._context.clock.now_ns(), **fields))

    def _new_key(self) -> tuple[str, str]:
        return new_key(self._context.ids.secret(31))

    def _row(self, id_: str, chain: str, key: str, issuer: str, expires_ns: int) -> HostCertificate:
        secret = self._tokens.encrypter.seal_secret("certificates", id_, key)
        now_ns = self._context.clock.wall_ns()
        return HostCertificate(
            id=id_, chain=chain, secret=secret, issuer=issuer, issued_ns=now_ns, expires_ns=expires_ns
        )

    def _sign(self, id_: str, authority: str, root_id: str) -> HostCertificate:
        context = self._context
        host = id_.partition("/")[2]
        key, public = self._new_key()
        uri = spiffe_id(f"{context.state.cluster_id}.encamp", context.region, *parts(INGRESS_IDENTITY))
        names = Names(host, dns=[host]) if host else Names("ingress", uris=[uri])
        signed = self._authorities.sign(authority, public, names, _TTL_NS)
        chain = signed.certificate + self._authorities.cross_certificates(authority)
        return self._row(id_, chain, key, root_id, signed.expires_ns)

    def _account_key(self) -> str:
        """The private key of the ACME account, or a new one if there is no account yet."""
        secret = self._context.state.routes.settings.secret
        if secret:
            return self._tokens.encrypter.open_secret("ingress", "", secret)
        private_key, _ = self._new_key()
        return private_key

    async def register(self, acme: AcmeSettings, *, accepts_terms: bool) -> IngressAcmePut:
        """Create or update the account, with the key that it has had. Raises: InvalidInput."""
        await self._tokens.need_key()
        key = self._account_key()
        result = await self._ask(
            asdict(acme) | {"step": "register" if accepts_terms else "terms", "account_key": key}
        )
        if problem := result.get("problem"):
            raise InvalidInput(f"no account was registered at {acme.directory}: {problem[:500]}")
        if not accepts_terms:
            terms = result.get("terms") or "it names none"
            raise InvalidInput(
                f"read the authority's terms of service ({terms}), and accept them with -accept-terms"
            )
        secret = self._tokens.encrypter.seal_secret("ingress", "", key)
        return IngressAcmePut(
            time_ns=self._context.clock.now_ns(), acme=acme, secret=secret, thumbprint=result["thumbprint"]
        )

    async def _attempt(self, id_: str, acme: AcmeSettings) -> None:
        """Order one certificate, and store a failure unless the settings have changed meanwhile."""
        try:
            if (failed := await self._order(id_, acme)) is not None:
                self.log.warning("no certificate for %s: %s", id_, failed.problem)
                if acme == self._context.state.routes.settings.acme:
                    await self._store(attempts={id_: replace(failed, problem=failed.problem[:500])})
        except EncampError as error:
            self.log.warning("%s: %s", self.failure, error)
            await asyncio.sleep(_AFTER_CHECK_S[0])
        finally:
            self._busy.remove(id_)
            self.wake()

    async def _order(self, id_: str, acme: AcmeSettings) -> Attempts | None:
        """Store a new certificate, or return why there is none. Raises: EncampError."""
        view = self._context.state.routes
        now_ns = self._context.clock.wall_ns
        old = view.certificates.get(id_) or HostCertificate(id=id_)
        tried = old.attempts
        request = asdict(acme) | {"host": id_.partition("/")[2], "thumbprint": view.settings.thumbprint}
        if not acme.skip_check:
            result = await self._ask(request | {"step": "check"})
            if problem := result.get("problem"):
                next_ns = now_ns() + _wait_ns(tried.checks, *_AFTER_CHECK_S)
                return replace(tried, checks=tried.checks + 1, next_ns=next_ns, problem=problem)
        next_ns = now_ns() + _wait_ns(tried.orders, *_AFTER_ORDER_S)
        tried = Attempts(
            orders=tried.orders + 1, next_ns=next_ns, problem=tried.problem if tried.orders else ""
        )
        # record the order first, so that it counts for the backoff even if this leader fails
        await self._store(attempts={id_: tried})
        key, _ = self._new_key()
        request["replaces"] = old.chain if old.issuer == acme.directory else ""
        result = await self._ask(request | {"step": "order", "account_key": self._account_key(), "key": key})
        if problem := result.get("problem"):
            retry_after_ns = now_ns() + int(
                min(result.get("retry_after_s", 0), _RETRY_AFTER_MAX_S) * NS_PER_S
            )
            return replace(tried, problem=problem, next_ns=max(next_ns, retry_after_ns))
        try:
            new = checked(result["chain"], key)
        except InvalidInput as error:
            return replace(tried, problem=f"the authority has sent a wrong certificate: {error.message}")
        if new.expires_ns <= now_ns():
            return replace(tried, problem="the new certificate has expired already; check the leader's clock")
        await self._store(issued=(self._row(id_, new.pair.chain, key, acme.directory, new.expires_ns),))
        self.log.info("obtained a certificate for %s", request["host"])
        return None
