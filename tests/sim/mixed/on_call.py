"""The person who gets the messages of a notifier with default settings, and then looks at the cluster."""

import asyncio
import re

from daemon.api import catalog as api
from daemon.model.monitoring.alert import Notifier
from tests.sim.receiver import URL, Receiver

_TROUBLED = {"failed", "blocked", "unhealthy", "degraded", "restarting"}


class OnCall:
    def __init__(self, user):
        self._user = user
        self._receiver = Receiver(user.world)
        self.firing = self._receiver.firing
        #: every alert of every message.
        self.alerts = []
        self._receiver.on_alert.append(self.alerts.append)
        user.world.notify = self._receiver.receive

    @classmethod
    async def begin(cls, user, **settings):
        on_call = cls(user)
        await user.call(
            api.NOTIFIER_PUT, api.NotifierPutRequest(notifier=Notifier(name="ops", url=URL, **settings))
        )
        return on_call

    async def is_told(self, prefix, cause, within_s=120, severity=None):
        """A message must name the cause and a command, and the views must agree with it."""

        def matching():
            found = (
                each for each in self.alerts if each["id"].startswith(prefix) and each["status"] != "resolved"
            )
            return [each for each in found if severity in (None, each["severity"])]

        await self._user.until(matching, within_s)
        alert = matching()[0]
        text = "\n".join([alert["summary"], *alert["details"]])
        assert re.search(cause, text), text
        assert "`encamp " in text, text
        if alert["status"] == "firing":
            assert alert["id"] in await self._user.alert_ids()
        if alert["status"] == "firing" and alert["kind"] in ("job", "launch"):
            await self._check_views(alert["job"])
        return alert

    async def _check_views(self, job_id):
        call, query = self._user.call, api.IdQuery(id=job_id)
        listing = await call(api.JOB_LIST, api.JobListRequest(prefix=job_id))
        status, why = await call(api.JOB_GET, query), await call(api.JOB_WHY, query)
        assert {listing.jobs[0].health, status.health, why.health} <= _TROUBLED
        assert not why.ok
        assert not why.headline.startswith("healthy")

    async def hears_of_recovery(self, within_s=120):
        await self._user.until(lambda: not self.firing, within_s)

    async def hears_nothing(self, seconds=150):
        await asyncio.sleep(seconds)
        assert self.alerts == []
        assert await self._user.alert_ids() == []
