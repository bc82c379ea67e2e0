"""The API's routes about ingress."""

from daemon.api import ingress as api
from daemon.http.route import serve

serve(api.ROUTE_LIST, summary="The routes of services, and whether they work.", answer="routes")
serve(api.ROUTE_RETRY, summary="Try to get the certificate of a host name now.", answer=None)
serve(api.INGRESS_APPROVE, summary="Approve an ingress node, or revoke its approval.", answer=None)
serve(api.INGRESS_ACME, summary="Set or remove the ACME account.", answer=None)
serve(api.INGRESS_UI, summary="Set or remove the route of the web UI.", answer=None)
serve(api.JOB_MAINTENANCE, summary="Show a page at the routes of a job, or end that.", answer=None)
serve(
    api.JOB_OUTAGE_PAGE, summary="Set or remove the page for a job's routes without an instance.", answer=None
)
