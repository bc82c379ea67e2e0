"""The API's routes about replicated databases."""

from daemon.api import databases as api
from daemon.http.route import serve

serve(api.DATABASE_STATUS, summary="The instances of a job's databases. Only in encamp.", answer="databases")
serve(api.DATABASE_HANDOVER, summary="Make a standby the primary of its database. Only in encamp.")
