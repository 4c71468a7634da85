"""`sluice monitor` in local mode."""

import json
import re
import sys
from pathlib import Path

import pytest
from sluice.services.monitor.view import MonitorView, follow_changes
from sluice.services.monitor.wording import COLUMN_HEAD, format_inputs
from sluice_cli.output import render_state
from sluice_core.api.modelmonitor import ColumnStatus
from sluice_core.phase import Phase
from sluice_kube.errors import UnavailableError
from sluice_kube.resources import MODEL_MONITOR
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from support.cli.command_line import sluice
from support.cli.printed import assert_error, assert_line
from support.cli.terminal import Screen
from support.local.simulated import SimulatedLaptop, wanted
from support.messages import assert_message
from support.monitor.monitored_model import MonitoredModel
from support.monitor.objects import PLAN, hours_ago, measure, write_incident, write_monitor

MOMENT = r"\d{4}-\d\d-\d\d([ T]\d\d:\d\d(:\d\d)?\S*)?"


@pytest.fixture
def stopped(tmp_path):
    return SimulatedLaptop.at(tmp_path / ".sluice").wants("v1").until(Phase.HEALTHY).home


@pytest.fixture
def home(stopped):
    with hold_lock(stopped):
        yield stopped


def show(home, *words):
    done = sluice(home.root.parent, "monitor", *words)
    assert done.returncode == 0, done.stderr
    return re.sub(" +", " ", done.stdout)


def test_one_screen_shows_everything_that_on_call_staff_need(home):
    write_monitor(home.objects)
    said = show(home, "churn")
    in_order = [
        "Alarm plan",
        "churn-1\n",
        "minInterval",
        "InputDrift alarm",
        "Decay unknown",
        "LabelShift unknown",
        "Silence ok",
        "plan alarm 20.0",
        "tenure ok",
        "zip ok",
        " 37\n",
        "0.81",
        "0.82",
        "1,200",
        "0.85",
        "0.86",
        "revenue unknown 12,346",
        "sluice incidents get churn-1",
    ]
    assert sorted(in_order, key=said.index) == in_order
    assert_message(said, mask=[MOMENT])


@pytest.mark.parametrize(
    ("importances", "shown"),
    [((0.5, 0.5), ["-", "-"]), ((0.75, 0.25), ["75", "25"]), ((1.0,), ["100"])],
)
def test_equal_importances_are_shown_as_unknown(importances, shown):
    rows = format_inputs(ColumnStatus(rows=100, importance=one) for one in importances)
    assert [row[COLUMN_HEAD.index("importance")].rstrip(" %") for row in rows] == shown


@pytest.mark.parametrize(("hours", "revision"), [(1, ""), (-5, ""), (0, "churn-old")])
def test_outdated_findings_are_not_ok(home, hours, revision):
    write_monitor(home.objects, state="Ok", checkedAt=hours_ago(hours), revision=revision)
    view = json.loads(show(home, "churn", "-o", "json"))
    assert (view["state"], view["status"]["state"]) == ("Outdated", "Ok")
    assert_message(view["message"], revision, mask=[MOMENT, r"churn-[0-9a-f]{8}"])
    assert_line(show(home, "churn"), "Silence", "ok")


def test_the_suspected_state_is_shown_everywhere_and_is_never_green(home, tmp_path):
    decay = {"type": "Decay", "status": "Unknown", "reason": "NotProven", "message": "3 times"}
    write_monitor(home.objects, state="Suspected", incident="", conditions=[decay])
    home.apply(wanted("v1", "brand-new"))
    assert show(home).splitlines()[1].startswith("churn Suspected")
    assert "Decay suspected 3 times" in show(home, "churn", "--report", "report.html")
    assert 'class="notice warn headline"' in (tmp_path / "report.html").read_text()
    assert json.loads(show(home, "churn", "-o", "json"))["state"] == "Suspected"
    assert "yellow" in render_state("Suspected").style


def test_segments_are_shown_everywhere_with_escaped_names(home, tmp_path):
    segment = {"column": "town", "segment": "<b>[red]", "state": "Alarm", "rows": 1200}
    segments = [segment | {"measured": 0.5, "expected": 0.8}, segment | {"state": "Unproven"}]
    write_monitor(home.objects, segments=segments, segmentCount=60)
    text = show(home, "churn", "--report", "report.html")
    assert "town <b>[red] alarm 0.5 0.8 1,200" in text
    assert "town <b>[red] unproven - -" in text
    assert "segments not shown: 58" in text
    page = (tmp_path / "report.html").read_text()
    assert '<td>&lt;b&gt;[red]</td><td><span class="badge bad">' in page
    assert json.loads(show(home, "churn", "-o", "json"))["status"]["segments"][0]["measured"] == 0.5


def test_findings_on_a_full_disk_are_not_ok(home, monkeypatch):
    write_monitor(home.objects, state="Ok")
    monkeypatch.setattr("sluice.services.monitor.view.FULL_BYTES", 2**62)
    view = json.loads(show(home, "churn", "-o", "json"))
    assert view["state"] == "Outdated"
    assert_message(view["message"], mask=[MOMENT])


def test_the_suggested_up_command_uses_the_same_state_directory(stopped):
    assert_line(show(stopped, "churn"), "Unwatched")
    write_monitor(stopped.objects)
    said = show(stopped, "churn", "--home", stopped.root)
    assert_line(said, "Outdated", mask=[MOMENT])
    assert_line(said, f"sluice up --home {stopped.root}")


def test_the_list_shows_why_a_deployment_has_no_findings(home):
    home.apply(wanted("v1", "off", monitor={"enabled": False}))
    home.apply(wanted("v1", "brand-new"))
    said = show(home)
    assert_line(said, "churn Unwatched -", "ModelMonitor")
    assert_line(said, "off Unwatched -", "spec.monitor.enabled")
    assert_line(said, "brand-new Unwatched -")
    write_monitor(home.objects)
    assert show(home).splitlines()[1].startswith("churn Alarm 24,000 churn-1")
    home.objects.path(MODEL_MONITOR, ("default", "churn")).write_text("{")
    (view,) = (one for one in json.loads(show(home, "-o", "json")) if one["name"] == "churn")
    assert (view["state"], "churn.json" in view["message"]) == ("Unknown", True)


def test_a_misspelt_name_suggests_the_closest_match(home, tmp_path):
    done = sluice(tmp_path, "monitor", "chrun")
    assert done.returncode == 1
    assert_error(done.stderr, "DeploymentNotFound", "chrun", "churn")


def test_the_report_is_self_contained_and_escapes_text(home, tmp_path):
    odd = {"name": "<script>[/b]\x1b[2J", "bins": ["", "</svg><script>", r"$5 \x $9", "東京"]}
    write_monitor(home.objects, inputs=[PLAN | odd])
    write_incident(home.objects, summary="<script>")
    assert r"<script>[/b]\x1b[2J" in show(home, "churn", "--report", "out/report.html")
    page = (tmp_path / "out/report.html").read_text()
    assert page.count("<figure") == 5
    assert not re.search(r'<script|src=|href="(?!#|data:)', page)
    for text in (r"$5 \x $9", "東京", "Incident 1</text>", "<h3>churn-1</h3>", "Open</span>"):
        assert text in page


def test_the_report_renders_with_no_findings_and_with_a_single_point(home, tmp_path):
    show(home, "churn", "--report", "none.html")
    assert "Unwatched" in (tmp_path / "none.html").read_text()
    figure = {"name": "mae", "measured": [measure(3, 0) | {"lower": None}]}
    write_monitor(home.objects, since=None, history=[{"at": hours_ago(0)}], performance=figure)
    show(home, "churn", "--report", "one.html")
    assert (tmp_path / "one.html").read_text().count("<figure") == 5


def test_a_replay_is_dated_by_its_event_time(home, tmp_path):
    points = [measure(3, 0) | {"eventTime": f"2012-0{month}-01T00:00:00Z"} for month in (1, 6)]
    figure = {"name": "mae", "measured": points}
    write_monitor(home.objects, performance=figure, lastEventTime="2012-07-01T00:00:00Z")
    said = show(home, "churn", "--report", "report.html")
    assert all(day in said for day in ("2012-06-01", "2012-07-01"))
    assert ">Event time (UTC)<" in (tmp_path / "report.html").read_text()


def test_monitor_findings_are_shown_and_user_actions_reach_the_monitor(tmp_path):
    home = Home(root=tmp_path / ".sluice")
    with hold_lock(home), SqliteLedger(home.root / "ledger.db") as ledger:
        model = MonitoredModel(home.objects, ledger)
        model.serve(8)
        model.serve(6, age=1)
        assert "age alarm" in show(home, "churn")
        for verb, ending in (("ack", "Acknowledged"), ("close", "Dismissed")):
            sluice(tmp_path, "incidents", verb, "churn-1", "-m", "a campaign", LOGNAME="ann")
            model.wait(1)
            assert model.endings == [ending]
        show(home, "churn", "--report", "report.html")
    page = (tmp_path / "report.html").read_text()
    assert any("Closed" in text and " ann" in text for text in re.split("<[^>]*>", page))


@pytest.mark.slow
def test_watching_shows_a_change_and_ends_with_ctrl_c(home):
    program = str(Path(sys.executable).with_name("sluice"))
    with Screen([program, "monitor", "churn", "--watch", "--home", str(home.root)]) as screen:
        screen.until_it_shows("Unwatched")
        write_monitor(home.objects)
        screen.until_it_shows("sluice incidents get churn-1")
        screen.ctrl_c()
        assert screen.command.wait(60) == 130


def test_watching_survives_an_api_server_outage():
    states = iter(["Ok", "Ok", "", "", "Alarm"])

    def read():
        if state := next(states):
            return [MonitorView(name="churn", state=state, message="")]
        raise UnavailableError("no answer")

    changes = follow_changes(read, 0)
    assert [next(changes)[0].state for _ in range(3)] == ["Ok", "Outdated", "Alarm"]
