"""The routes of silences and notifiers."""

from daemon.api import alerts as api
from daemon.http.route import serve

serve(api.ALERT_SILENCE, summary="Mute alerts for a time, or end a silence.", answer=None)
serve(api.ALERT_SILENCE_OWN, summary="The same for the alerts of one namespace.", answer=None)
serve(api.ALERT_DISMISS, summary="End the alerts of nodes that are gone for good.", answer=None)
serve(api.NOTIFIER_LIST, summary="The notifiers, without their secrets.", answer="notifiers")
serve(api.NOTIFIER_GET, summary="One notifier, without its secrets.", answer="notifier")
serve(api.NOTIFIER_PUT, summary="Create or replace a notifier.", body="notifier", answer=None)
serve(api.NOTIFIER_DELETE, summary="Delete a notifier.", answer=None)
serve(api.NOTIFIER_TEST, summary="Send a test message.", answer=None)
