"""Uploaded images and folders. Their data travels only over the RPC."""

from daemon.api.uploads import UPLOAD_DELETE
from daemon.http.route import serve

serve(UPLOAD_DELETE, summary="Delete an upload that is not in use, by its name or id.", answer=None)
