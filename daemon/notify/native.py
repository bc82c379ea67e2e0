"""Recognizes the https URLs of services that cannot read encamp's JSON. Pure.

Theory: Apprise recognizes many more. But whatever reads the JSON, as Slack does, must keep getting it.
"""

import re
from urllib.parse import parse_qsl, urlencode, urlsplit

_DISCORD = r"(?:\w+\.)?discord(?:app)?\.com/api(?:/v\d+)?/webhooks/(\d+/[\w-]+)"
_TEAMS = (
    r"[\w.-]+\.(logic\.azure\.\w+|powerplatform\.com)(:443)?"
    r"(/powerautomate/automations/direct(/cu/\d+)?)?/workflows/[\w-]+/triggers/manual/paths/invoke"
)
_NTFY = r"ntfy\.sh/[\w-]+"
_OTHERS = (
    r"chat\.googleapis\.com/v1/spaces/[\w-]+/messages",
    r"open\.larksuite\.com/open-apis/bot/v2/hook/[\w-]+",
    r"qyapi\.weixin\.qq\.com/cgi-bin/webhook/send",
    r"alert\.victorops\.com/integrations/generic/\d+/alert/[\w-]+/[\w-]+",
)
#: the services' parameters, with Apprise's names. Any other could be an option of Apprise that reads a server's file.
_PARAMETERS = {
    "api-version": "api-version",
    "sig": "sig",
    "key": "key",
    "token": "token",
    "threadKey": "thread",
    "thread_id": "thread",
}


def native_url(url: str, *, is_signed: bool) -> str:
    """The URL for Apprise, or "" for a plain webhook."""
    parts = urlsplit(url)
    if parts.scheme != "https":
        return ""
    place = parts.netloc.lower() + parts.path.rstrip("/")
    if discord := re.fullmatch(_DISCORD, place):
        place = f"discord.com/api/webhooks/{discord[1]}"
        is_native = True
    elif re.fullmatch(_TEAMS, place):
        # a flow of the user's own has the same form of URL
        is_native = not is_signed
    elif re.fullmatch(_NTFY, place):
        # its parameters can be a login, or templates that read the JSON
        is_native = not parts.query
    else:
        is_native = any(re.fullmatch(each, place) for each in _OTHERS)
    if not is_native:
        return ""
    query = {_PARAMETERS[name]: value for name, value in parse_qsl(parts.query) if name in _PARAMETERS}
    return f"https://{place}?{urlencode(query)}".removesuffix("?")
