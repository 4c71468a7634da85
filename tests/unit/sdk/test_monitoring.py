"""The monitor, incidents, retraining and tokens in the Python API."""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from functools import partial

import pytest
import sluice
from sluice_kube.resources import INCIDENT
from sluice_monitor.retraining.launcher import Report
from sluice_monitor.retraining.retrainer import Retrainer
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from support.monitor.objects import PLAN, write_incident, write_monitor
from support.monitor.retraining_world import Deployed, ScriptedLauncher

TABLES = ("signals", "inputs", "outputs", "metrics", "segments", "history")


@pytest.fixture
def home(tmp_path):
    made = Home(root=tmp_path / ".sluice")
    made.create()
    return made


@pytest.fixture
def deployed(home):
    return Deployed(home.objects, "churn")


@pytest.fixture
def stopped(home, deployed):
    write_incident(home.objects)
    return sluice.Client(home=home.root)


@pytest.fixture
def client(home, stopped, capfd):
    with hold_lock(home):
        yield stopped
    assert capfd.readouterr() == ("", "")


def test_findings_are_tables_with_numbers(client, home, tmp_path):
    write_monitor(home.objects, inputs=[{"name": "<zip>"}, PLAN])
    report = client.monitor("churn")
    assert (report.state, report.rows, report.incident) == ("Alarm", 24000, "churn-1")
    assert report.signals.loc["InputDrift", "state"] == "alarm"
    assert report.inputs["state"].to_dict() == {"plan": "alarm", "<zip>": "unknown"}
    assert report.inputs["drift"].dropna().to_dict() == {"plan": 0.2}
    assert report.metrics.query("kind == 'measured'")["value"].tolist() == [0.9, 0.89, 0.81]
    assert report.history["alarm"].sum() == 10
    assert "&lt;zip&gt;" in report._repr_html_()
    page = report.to_html(tmp_path / "new" / "report.html")
    assert page == (tmp_path / "new" / "report.html").read_text()
    assert '<figure class="chart">' in page
    assert client.monitors() == [report] == [next(client.watch_monitor("churn"))]


def test_findings_are_not_current_while_sluice_is_stopped(stopped, home):
    report = stopped.monitor("churn")
    assert report.state == "Unwatched"
    assert all(getattr(report, name).empty for name in TABLES)
    assert report.message in report._repr_html_()
    write_monitor(home.objects, state="Ok")
    report = stopped.monitor("churn")
    assert (report.state, report.signals.loc["Silence", "state"]) == ("Outdated", "was ok")


def test_actions_on_an_incident_are_pending_until_the_monitor_processes_them(client):
    client.acknowledge_incident("churn-1", reason="<mine>")
    client.close_incident("churn-1")
    noted = client.add_incident_note("churn-1", "new tariff")
    assert (noted.state, noted.pending) == ("Open", ("Acknowledge", "Close", "Note"))
    assert noted.timeline["message"].tolist() == ["plan has drifted", "<mine>", "", "new tariff"]
    assert noted.evidence["drift"].to_dict() == {"plan": 0.2}
    assert "&lt;mine&gt;" in noted._repr_html_()
    assert client.incident("churn-1") == noted
    with pytest.raises(sluice.InvalidInputError, match="already closed"):
        client.acknowledge_incident("churn-1")


def test_a_damaged_incident_is_reported_and_the_others_are_listed(client, home):
    write_incident(home.objects, number=2, state="Closed")
    assert [one.name for one in client.incidents("churn", only_open=True)] == ["churn-1"]
    home.objects.path(INCIDENT, ("default", "churn-3")).write_text("{")
    with pytest.warns(sluice.SluiceWarning, match="churn-3.json"):
        assert [one.name for one in client.incidents()] == ["churn-1", "churn-2"]


@pytest.mark.parametrize(
    ("call", "error", "text"),
    [
        (lambda c: c.monitor("chrun"), sluice.NotFoundError, "did you mean churn"),
        (lambda c: next(c.watch_monitor("chrun")), sluice.NotFoundError, "did you mean churn"),
        (lambda c: c.monitor(""), sluice.InvalidInputError, "`name` is empty"),
        (lambda c: c.incidents("chrun"), sluice.NotFoundError, "chrun"),
        (lambda c: c.incident("churn-9"), sluice.NotFoundError, "churn-1"),
        (lambda c: c.incident(1), sluice.InvalidInputError, "`name` is of type int"),
        (lambda c: c.add_incident_note("churn-1", " "), sluice.InvalidInputError, "`text`"),
        (
            lambda c: c.close_incident("churn-1", reason="x" * 2000),
            sluice.InvalidInputError,
            "`reason` has 2,000",
        ),
        (
            lambda c: c.retrain("churn", reason="x" * 2000),
            sluice.InvalidInputError,
            "`reason`.*1024",
        ),
        (lambda c: c.retrain("chrun"), sluice.NotFoundError, "chrun"),
        (lambda c: c.create_token("churn", "Shop!"), sluice.InvalidInputError, "client name"),
        (lambda c: c.revoke_tokens("churn", "shop"), sluice.NotFoundError, "no token"),
    ],
)
def test_a_mistake_is_named(client, deployed, call, error, text):
    with pytest.raises(error, match=text):
        call(client)
    assert not deployed.runs


def finish(home, deployed, report, verdict=""):
    launcher = ScriptedLauncher()
    reconcile = partial(deployed.reconcile, Retrainer(home.objects, launcher))
    reconcile(datetime.now(UTC))
    (name,) = launcher.tasks
    launcher.reports[name] = report
    reconcile(datetime.now(UTC))
    if verdict:
        deployed.end_rollout(2, verdict)
        reconcile(datetime.now(UTC))


TRAINED = Report(state="Succeeded", model="models:/churn/2", message="9 rows")


def test_waiting_for_a_retraining_returns_the_promoted_model(client, home, deployed, capfd):
    run = client.retrain("churn", reason="new tariff")
    with pytest.raises(sluice.WaitTimeoutError, match="Pending"):
        run.wait(timeout=0)
    finish(home, deployed, TRAINED, "Promoted")
    done = run.wait(progress=True)
    assert (done.outcome, done.model, done.is_finished) == ("Promoted", "models:/churn/2", True)
    assert "9 rows" in capfd.readouterr().err
    assert "new tariff" in done._repr_html_()
    assert client.retrainings("churn") == [done] == [run.refresh()]


@pytest.mark.parametrize(
    ("verdict", "error"), [("RolledBack", sluice.RolloutError), ("", sluice.TrainingError)]
)
def test_a_retraining_without_a_promotion_raises(client, home, deployed, verdict, error):
    report = TRAINED if verdict else Report(state="Refused", message="too few rows")
    run = client.retrain("churn")
    finish(home, deployed, report, verdict)
    with pytest.raises(error) as raised:
        run.wait()
    assert raised.value.code == (verdict or report.state)


def test_a_retraining_does_not_wait_while_sluice_is_stopped(stopped):
    with pytest.warns(sluice.SluiceWarning, match="not running"):
        run = stopped.retrain("churn")
    with pytest.raises(sluice.UnavailableError, match=r"client\.up\(\)"):
        run.wait()


def test_tokens_are_created_in_threads_and_never_displayed(client, deployed):
    with pytest.warns(sluice.SluiceWarning, match="does not require API tokens"):
        first = client.create_token("churn", "shop")
    assert first.secret not in repr(first) + first._repr_html_()
    deployed.set_spec(access={"tokens": {}})
    with ThreadPoolExecutor() as pool:
        others = set(pool.map(partial(client.create_token, "churn"), ["shop", "crm", "web"]))
    assert client.revoke_tokens("churn", "shop", token_id=first.id) == [first]
    assert set(client.tokens("churn")) == others
    assert {one.secret for one in client.tokens("churn")} == {None}
