"""Which incidents a message opens, updates and closes at a paging service."""

from daemon.notify.incidents import incidents


def alert(id_, status="firing", severity="warning", cause="", details=()):
    return {
        "id": id_,
        "status": status,
        "severity": severity,
        "cause": cause,
        "summary": f"{id_} has failed",
        "details": details,
    }


def pages(*alerts, dropped=0, **more):
    return incidents({"payload": {"alerts": alerts, "dropped": dropped}} | more)


def brief(*alerts, **more):
    return [(page["id"], page["status"], page["severity"]) for page in pages(*alerts, **more)]


def test_an_incident_names_its_effects_with_their_diagnosis_and_is_as_severe_as_the_worst():
    web = alert("web", severity="critical", cause="driver", details=["restore it"])
    [page] = pages(alert("driver", details=["see the log"]), web, unlisted=[alert("api", cause="driver")])
    assert (page["id"], page["severity"]) == ("driver", "critical")
    assert page["summary"] == "driver has failed (and 2 alerts because of it)"
    assert page["details"] == [
        "see the log",
        "It has caused:",
        "- critical: web has failed",
        "- warning: api has failed",
        "web: restore it",
    ]


def test_a_cause_that_is_sent_again_keeps_the_severity_of_its_earlier_effects():
    related = [alert("web", severity="critical", cause="driver")]
    assert brief(alert("driver"), related=related) == [("driver", "firing", "critical")]


def test_the_end_of_an_effect_pages_nobody():
    assert brief(alert("web", "resolved", cause="driver"), related=[alert("driver")]) == []


def test_a_late_message_does_not_reopen_the_incident_of_a_cause_that_has_ended():
    assert brief(alert("web", cause="driver"), related=[]) == []


def test_the_incident_of_an_effect_that_lasts_is_opened_before_that_of_its_cause_is_closed():
    assert brief(alert("driver", "resolved"), alert("web")) == [
        ("web", "firing", "warning"),
        ("driver", "resolved", "warning"),
    ]


def test_after_a_lost_message_an_earlier_incident_of_an_effect_is_closed():
    assert brief(alert("driver"), alert("web", cause="driver"), dropped=1) == [
        ("driver", "firing", "warning"),
        ("web", "resolved", "warning"),
    ]
