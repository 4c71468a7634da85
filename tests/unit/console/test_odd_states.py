"""Every screen handles unusual deployments and addresses."""

import json
from urllib.parse import quote

import pytest
from sluice.services.installation.target import Target
from sluice_core.phase import Phase
from sluice_kube.resources import MODEL_DEPLOYMENT
from sluice_operator.local_mode.lock import hold_lock
from sluice_operator.simulation.behaviour import Behaviour
from support.console.client import open_console
from support.console.rollouts import ADDRESS
from support.local.audited import AuditedLaptop
from support.local.simulated import NAME, SimulatedLaptop

TABS = [f"{ADDRESS}{tab}" for tab in ("", "/approval", "/monitor", "/history", "/review")]


@pytest.fixture
def console(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with open_console(Target()) as client:
        yield client


@pytest.fixture
def laptop(tmp_path):
    return SimulatedLaptop.at(tmp_path / ".sluice")


@pytest.mark.slow
def test_every_screen_opens_before_a_first_attempt_has_ended(laptop, console):
    laptop.wants("1", Behaviour(broken="out of memory"))
    with hold_lock(laptop.home):
        for seconds in (0, 3):
            laptop.run(seconds)
            for path in ("/", *TABS):
                assert 'class="notice good' not in console.get(path).raise_for_status().text
        assert "attempt-1" in console.read(f"{ADDRESS}/history")


def test_an_invalid_status_is_reported_on_every_screen(laptop, console):
    file = (
        laptop.wants("1")
        .until(Phase.HEALTHY)
        .home.objects.path(MODEL_DEPLOYMENT, ("default", NAME))
    )
    body = json.loads(file.read_text())
    body["status"] |= {"phase": "Odd", "conditions": None}
    file.write_text(json.dumps(body))
    assert [path for path in ("/", *TABS) if console.get(path).status_code == 500] == []
    assert "cannot read the status" in console.read(f"{ADDRESS}/history", 502)["cause"]
    assert f"deployment {NAME}" in console.read("/features")["gaps"]


def test_an_invalid_address_is_not_reported_as_a_failure(tmp_path, console):
    AuditedLaptop.at(tmp_path / ".sluice").deploy("1").until_stable("1")
    for name in ("%00", "x" * 300):
        console.read(f"/deployments/default/{name}", 404)
        console.read(f"/incidents/default/{name}", 404)
    console.read("/audit?question=log&deployment=%00", 400)
    for moment in ("0001-01-01T00:00:00+14:00", "9999-12-31T23:59:59-14:00"):
        console.read(f"{ADDRESS}/decision?attempt=1&at={quote(moment)}", 400)
