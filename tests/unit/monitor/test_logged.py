"""Monitoring of a deployment in log-only mode."""

import numpy as np
import pytest
from sluice_core.api.server import Server
from sluice_kube.resources import INCIDENT, MODEL_MONITOR
from sluice_monitor.controller import ControllerSettings, MonitorController
from sluice_monitor.wording import choose_terms
from support.log_only import open_site

pytestmark = pytest.mark.slow


@pytest.fixture
def site(tmp_path):
    with open_site(tmp_path / "home") as found:
        yield found


def check(site, seconds=300, times=1):
    """Return the signals of the incidents. Each call uses a new monitor, as after a restart."""
    api = site.home.objects
    monitor = MonitorController(api, site.ledger, ControllerSettings(), clock=site.clock)
    for _ in range(times):
        site.run(seconds)
        monitor.run_once()
    return {signal for one in api.list(INCIDENT, "default") for signal in one["status"]["signals"]}


def test_lower_accuracy_and_silence_open_incidents(site):
    site.apply("1", monitor={"maxSilence": "10m"})
    for _ in range(3):
        site.log("1", *site.draw(1000))
        assert not check(site)
    for _ in range(3):
        site.log("1", *site.draw(1000, 0.4))
        found = check(site)

    assert found == {"Decay"}
    assert "Silence" in check(site, 60, times=20)
    incidents = str(site.home.objects.list(INCIDENT, "default"))
    terms = choose_terms(Server(version="1"))
    assert terms.on_holdout in incidents
    assert terms.cannot_reach in incidents
    assert "cannot be separated because no input is checked" in incidents
    (status,) = (one["status"] for one in site.home.objects.list(MODEL_MONITOR, "default"))
    (drift,) = (one for one in status["conditions"] if one["type"] == "InputDrift")
    assert (drift["status"], drift["reason"]) == ("Unknown", "LogOnly")
    assert not (status.get("inputs"))
    assert not (status.get("inputCount"))


def test_shifted_predictions_of_a_regression_open_an_incident(site):
    site.apply("1", model={"objective": {"goal": "amount"}})
    for batch, shift in enumerate((0, 0, 0, 2, 2, 2)):
        site.log("1", np.arange(1000) + batch * 1000, site.random.normal(shift, size=1000))
        found = check(site)
        assert shift or not found

    assert found == {"AnswerDrift"}
