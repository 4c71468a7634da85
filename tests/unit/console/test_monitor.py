"""The monitor, incidents and features screens in local mode."""

import html
import json
import re
import shlex
import shutil
from dataclasses import replace

import pytest
from sluice.services.features import overview
from sluice.services.features.store_access import open_target_store
from sluice.services.installation.target import Target
from sluice_components.project.load import load_project
from sluice_console.screens import incidents as incident_screens
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT, MODEL_MONITOR, TRAINING_RUN
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from support.cli.command_line import sluice
from support.console.client import Html, open_console
from support.console.watched import serve_churn, write_stream
from support.features.projects import build_deployment, write_package, write_project
from support.monitor.objects import PLAN, hours_ago, write_incident, write_monitor

MONITOR, INCIDENT_PAGE = "/deployments/default/churn/monitor", "/incidents/default/churn-1"
MARKUP = "<script>alert(1)</script><img src=x>"
DRIFT = {"type": "InputDrift", "status": "True"}


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    folder = tmp_path_factory.mktemp("watched")
    shutil.copytree(serve_churn(folder).root, folder / "original")
    with open_console(Target(home=folder / ".sluice")) as client:
        yield folder, client


@pytest.fixture
def stopped(served, monkeypatch):
    folder = served[0]
    monkeypatch.chdir(folder)
    shutil.rmtree(folder / ".sluice")
    return Home(root=shutil.copytree(folder / "original", folder / ".sluice"))


@pytest.fixture
def home(stopped):
    with hold_lock(stopped):
        yield stopped


@pytest.fixture
def client(served):
    return served[1]


def run_json(home, *words):
    done = sluice(home.root.parent, *words, "-o", "json")
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def read_tone(client):
    return re.search(r'class="notice (\w+) headline"', client.get(MONITOR).text)[1]


def read_actions(home):
    return home.objects.get(INCIDENT, "default", "churn-1")["spec"].get("actions", [])


def test_the_numbers_equal_those_of_the_command(home, client):
    write_monitor(home.objects)
    status, page = run_json(home, "monitor", "churn")["status"], client.read(MONITOR)
    columns = {one["name"]: one for one in status["inputs"]}
    for place, name in enumerate(("plan", "tenure", "zip"), 1):
        numbers = f"{columns[name]['change']:.1%} {columns[name]['importance']:.0%}"
        assert re.fullmatch(f"{name} .*{numbers}", page[f"input-{place}"])
    for name, expected, observed in zip(
        *(PLAN[key][1:] for key in ("bins", "expected", "observed")), strict=True
    ):
        assert f"{name} {expected:.1%} {observed:.1%}" in page["bins"]
    for kind in ("measured", "estimated"):
        last = status["performance"][kind][-1]
        assert (
            f"{kind} {last['value']:.3g} ({last['lower']:.3g} to {last['upper']:.3g})"
            in page["figures"]
        )
    assert f"{status['rows']:,}" in page["facts"]
    assert re.search(r"Last check \d+ \w+ ago", page["facts"])
    assert "plan New categories 0.0% 20.0%" in page["gaps"]


@pytest.mark.parametrize(
    ("decay", "effect"),
    [
        ({"status": "True"}, "and predictions have become worse"),
        ({"status": "Unknown", "reason": "NotProven"}, "may have become worse"),
        ({"status": "False"}, "do not prove"),
        ({"status": "Unknown"}, "is not known"),
    ],
)
def test_the_conclusion_names_the_input_and_its_effect(home, client, decay, effect):
    write_monitor(home.objects, conditions=[DRIFT, {"type": "Decay", **decay}])
    assert re.match(f"The input plan has drifted.* {effect}", client.read(MONITOR)["conclusion"])


@pytest.mark.parametrize(
    ("changes", "tone"),
    [
        ({}, "good"),
        ({"conditions": []}, "unknown"),
        ({"state": "Unverified"}, "unknown"),
        ({"state": "Waiting"}, "unknown"),
        ({"state": "Unknown"}, "unknown"),
        ({"state": "Suspected"}, "warn"),
        ({"checkedAt": hours_ago(1)}, "unknown"),
    ],
)
def test_only_current_findings_that_labels_confirm_are_green(home, client, changes, tone):
    healthy = {"state": "Ok", "inputs": [], "conditions": [{"type": "Decay", "status": "False"}]}
    write_monitor(home.objects, **healthy | changes)
    assert read_tone(client) == tone
    assert "badge good" not in client.get(MONITOR).text


def test_a_missing_stopped_or_damaged_monitor_is_unknown(stopped, client):
    assert (read_tone(client), "no-findings" in client.read(MONITOR)) == ("unknown", True)
    write_monitor(stopped.objects, state="Ok")
    page = client.read(MONITOR)
    assert (read_tone(client), "sluice up" in page["conclusion"]) == ("unknown", True)
    assert "Was: no alarm" in page["signal-Silence"]
    assert "stopped" in client.read("/incidents")
    stopped.objects.path(MODEL_MONITOR, ("default", "churn")).write_text("{")
    assert "churn.json" in Html(client.get(MONITOR))["cause"]
    client.read("/deployments/default/other/monitor", 404)


def test_each_listed_column_of_a_wide_model_has_an_address(home, client):
    inputs = [PLAN | {"name": f"a/b&c {at}", "change": 1 / at} for at in range(1, 31)]
    write_monitor(home.objects, inputs=inputs, inputCount=200)
    page = client.read(MONITOR)
    assert "a/b&c 3 and others have drifted" in page["conclusion"]
    assert "first 30 of 200" in page["input-note"]
    address = re.findall(r'href="([^"]*\?column=[^"#]*)', client.get(MONITOR).text)[-1]
    assert client.read(address)["bins"].startswith("a/b&c 30 ")


def test_markup_stays_text(home, client):
    column = PLAN | {"name": MARKUP, "message": MARKUP, "bins": ["a", MARKUP, "", "b"]}
    write_monitor(home.objects, inputs=[column], message=MARKUP)
    write_incident(home.objects, summary=MARKUP, evidence=[column], owner=MARKUP)
    client.submit(client.read(INCIDENT_PAGE), "act", verb="Note", reason=MARKUP)
    client.submit(client.read(MONITOR), "retrain", reason=MARKUP)
    for path, key in ((MONITOR, "runs"), (INCIDENT_PAGE, "timeline"), ("/incidents", "incidents")):
        page = client.read(path)
        assert (MARKUP in page[key], "img" in page.tags) == (True, False)


def test_a_repeated_request_creates_one_run_and_a_stale_one_creates_none(home, client):
    page = client.read(MONITOR)
    invalid = client.submit(page, "retrain", reason="x" * 2000)
    assert (invalid.status_code, "x" * 2000 in invalid.text) == (400, True)
    for _ in range(2):
        assert "churn-1" in Html(client.submit(page, "retrain", reason="new", force="on"))["notice"]
    stale = client.submit(page, "retrain", reason="another")
    assert (stale.status_code, 'value="another"' in stale.text) == (409, True)
    (run,) = run_json(home, "retrain", "churn", "--list")
    assert (run["spec"]["by"], run["spec"]["force"]) == (page["user"], True)
    assert "churn-1 Pending" in client.read(MONITOR)["runs"]


def test_a_damaged_run_leaves_the_findings_readable(home, client):
    write_monitor(home.objects)
    metadata = {"name": "churn-1", "namespace": "default"}
    spec = {"deployment": "churn", "cause": "Whim"}
    home.objects.put(TRAINING_RUN, {"metadata": metadata, "spec": spec})
    page = client.read(MONITOR)
    assert ("bins" in page, "churn-1" in page["runs-problem"]) == (True, True)


def test_incidents_are_listed_open_first_with_filters_and_pages(home, client, monkeypatch):
    assert "no-incidents" in client.read("/incidents")
    write_incident(home.objects)
    write_incident(home.objects, number=2, state="Closed", openedAt=hours_ago(1))
    home.objects.path(INCIDENT, ("default", "churn-3")).write_text("{")

    def find_names(query):
        return re.findall(r'id="incident-default\.([^"]+)', client.get(f"/incidents?{query}").text)

    assert find_names("") == [one["name"] for one in run_json(home, "incidents")]
    assert find_names("state=open&deployment=churn&namespace=default") == ["churn-1"]
    assert (find_names("state=closed"), find_names("deployment=fraud")) == (["churn-2"], [])
    assert "churn-3.json" in client.read("/incidents")["unreadable"]
    monkeypatch.setattr(incident_screens, "PAGE_SIZE", 1)
    assert find_names("page=2") == find_names("page=9") == ["churn-2"]
    client.read("/incidents?state=odd", 400)
    client.read("/incidents/default/churn-9", 404)


@pytest.mark.parametrize("verb", ["Acknowledge", "Note", "Close"])
def test_a_repeated_action_counts_once_even_after_the_monitor_processed_it(home, client, verb):
    write_incident(home.objects)
    page = client.read(INCIDENT_PAGE)
    for processed in (0, 0, 1):
        state = "Acknowledged" if processed else "Open"
        write_incident(home.objects, actionsSeen=processed, state=state)
        assert client.submit(page, "act", verb=verb, reason="a campaign").status_code == 200
    assert read_actions(home) == [{"verb": verb, "by": page["user"], "reason": "a campaign"}]
    assert (f"verb-{verb}" in client.read(INCIDENT_PAGE)) == (verb == "Note")


def test_an_incident_with_an_unseen_alarm_is_not_closed(home, client):
    write_incident(home.objects)
    page = client.read(INCIDENT_PAGE)
    write_incident(home.objects, signals=["InputDrift", "Decay"])
    stale = client.submit(page, "act", verb="Close", reason="harmless")
    assert (stale.status_code, read_actions(home)) == (409, [])
    assert "harmless" in Html(stale)["act"]
    assert client.submit(page, "act", verb="Note", reason="still valid").status_code == 200
    assert client.submit(Html(stale), "act", verb="Close").status_code == 200
    assert [one["verb"] for one in read_actions(home)] == ["Note", "Close"]


@pytest.mark.parametrize(
    ("fields", "status"),
    [
        ({"reason": " "}, 400),
        ({"reason": "x" * 1025}, 400),
        ({"verb": "Delete"}, 400),
        ({"seen": "/²"}, 409),
        ({"csrf": ""}, 403),
    ],
)
def test_an_invalid_action_is_refused(home, client, fields, status):
    write_incident(home.objects)
    typed = {"verb": "Note", "reason": "text"} | fields
    assert client.submit(client.read(INCIDENT_PAGE), "act", **typed).status_code == status
    assert read_actions(home) == []


def test_the_commands_on_the_pages_run(stopped, client):
    write_incident(stopped.objects)
    text = client.get(MONITOR).text + client.get(INCIDENT_PAGE).text
    for line in re.findall(r'"command"><code>sluice ((?:retrain|monitor|incidents) .*?)<', text):
        done = sluice(stopped.root.parent, *shlex.split(html.unescape(line)))
        assert done.returncode == 0, done.stderr
    assert [one["verb"] for one in read_actions(stopped)] == ["Acknowledge", "Note", "Close"]
    assert "run-churn-1" in client.read(MONITOR)


def test_streams_show_lag_and_errors_and_never_hide_an_unknown_backlog(home, client):
    write_stream(home, "late", "True", "behind", lagRecords=1200, lagSeconds=95.0)
    write_stream(home, "blind", "Unknown", "no broker", state="Waiting", message=MARKUP)
    (worker,) = run_json(home, "rollout", "get", "late")["stream"]["workers"]
    page = client.read("/features")
    assert page["conclusion"] == "1 stream is lagging."
    assert page["worker-late.scorer"].endswith(f"{worker['lagRecords']:,} {worker['lagSeconds']} s")
    assert page["worker-blind.scorer"] == "scorer Waiting unknown unknown"
    assert page["stream-blind"].startswith("blind Unknown")
    assert MARKUP in page["stream-blind"]


@pytest.fixture
def shop(tmp_path, monkeypatch):
    monkeypatch.chdir(folder := write_project(tmp_path / "shop"))
    home = Home(root=folder / ".sluice")
    home.create()
    package = write_package(tmp_path / "model", load_project(folder / "sluice.yaml"))
    body = build_deployment("default", str(package))
    stored = home.objects.put(MODEL_DEPLOYMENT, body)
    home.objects.replace_status(MODEL_DEPLOYMENT, stored | {"status": body["status"]})
    run_json(home, "features", "fill", "--at", "2024-01-02T12:00:00Z")
    run_json(home, "features", "fill", "profile")
    return home


@pytest.mark.slow
def test_views_equal_those_of_the_command_and_survive_a_store_outage(shop, monkeypatch):
    profile, spending = run_json(shop, "features")
    key = f"view-{spending['digest'].removeprefix('sha256:')[:12]}"
    with open_console(Target(home=shop.root)) as client:
        page = client.read("/features")
        monkeypatch.setenv("SLUICE_FEATURE_STORE", "invalid")
        outage = client.read("/features")
    assert page[key].startswith(f"spending {spending['state'].capitalize()}")
    for text in (f"Keys {spending['keys']}", spending["owner"], "fraud (stable)"):
        assert text in page[key]
    assert (profile["state"], "profile Events expired" in page["views"]) == ("ok", True)
    assert "gold" not in page["content"]
    assert ("store-problem" in outage, outage[key].split()[1]) == (True, "Unknown")


def test_a_namespace_sees_only_its_own_views_of_a_shared_store(shop, monkeypatch):
    monkeypatch.setenv("SLUICE_FEATURE_STORE", f"sqlite:///{shop.root / 'features.db'}")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "api.invalid")
    view, _ = overview.find_used_views(Target(home=shop.root)).views[:2]
    used, team = overview.Inventory(), Target(namespace="team")
    used.add("fraud (stable)", [view], "fraud")
    used.add("shop (copy)/sluice.yaml", [view])
    with open_target_store(team) as store:
        assert len(store.list_views()) == 2
    rows = overview.list_view_rows(used, overview.read_copies(team, used))
    assert [row.view.name for row in rows] == [view.spec.name]
    assert rows[0].users == [("fraud (stable)", "fraud"), ("shop (copy)/sluice.yaml", "")]


@pytest.mark.parametrize("role", ["", "previous", "undoTarget"])
def test_an_incident_offers_an_earlier_model_only_if_there_is_one(home, client, role):
    write_incident(home.objects, signals=["Decay"])
    if role:
        body = home.objects.get(MODEL_DEPLOYMENT, "default", "churn")
        body["status"][role] = body["status"]["stable"]
        home.objects.replace_status(MODEL_DEPLOYMENT, body)
    text = client.read(INCIDENT_PAGE)["conclusion"]
    assert "retrain the model" in text
    assert ("earlier one" in text) is bool(role)


def test_an_error_page_shows_the_hint_apart_from_the_cause(home, client):
    home.objects.put(
        INCIDENT, {"metadata": {"name": "churn-1", "namespace": "default"}, "spec": {}}
    )
    page = Html(client.get("/incidents/default/churn-1"))
    assert "spec.deployment" in page["cause"]
    assert ("correct" in page["hint"], "correct" in page["cause"]) == (True, False)


@pytest.mark.slow
def test_a_view_without_a_maximum_age_is_not_called_fresh(shop, monkeypatch):
    list_rows = overview.list_view_rows

    def without_limits(*found):
        for row in list_rows(*found):
            yield replace(row, warnings=[], view=replace(row.view, state="ok", max_lag=None))

    monkeypatch.setattr(overview, "list_view_rows", lambda *found: list(without_limits(*found)))
    with open_console(Target(home=shop.root)) as client:
        assert "may be outdated" in client.read("/features")["conclusion"]


@pytest.mark.slow
def test_the_features_page_shows_an_incident_about_served_features(shop):
    entry = {"at": hours_ago(1), "reason": "FeatureSkew", "message": "<b>spending</b> lags"}
    write_incident(shop.objects, signals=["FeatureSkew"], timeline=[entry])
    with open_console(Target(home=shop.root)) as client:
        assert "<b>spending</b> lags" in client.read("/features")["skew-churn-1"]


@pytest.mark.slow
def test_a_deployment_that_fails_all_requests_names_its_stale_view(shop, served):
    body = shop.objects.get(MODEL_DEPLOYMENT, "default", "fraud")
    healthy = Home(root=served[0] / "original").objects.get(MODEL_DEPLOYMENT, "default", "churn")
    status = healthy["status"] | body["status"]
    (ready,) = (one for one in status["conditions"] if one["type"] == "Ready")
    ready |= {"status": "False", "reason": "RequestsFailing", "message": "It failed 20 (5xx)"}
    shop.objects.replace_status(MODEL_DEPLOYMENT, body | {"status": status})
    with hold_lock(shop), open_console(Target(home=shop.root)) as client:
        alert = client.read("/deployments/default/fraud")["alert-view-spending"]
    assert ("spending is stale" in alert, "sluice features fill spending" in alert) == (True, True)


def test_an_incident_shows_its_diagnosis_as_text(home, client):
    write_incident(home.objects, diagnosis=["In plan, rows are '<b>[red]gold'."])
    shown = client.read(INCIDENT_PAGE)["diagnosis"]
    printed = sluice(home.root.parent, "incidents", "get", "churn-1").stdout
    assert all("'<b>[red]gold'" in one for one in (shown, printed))


def test_a_long_summary_has_a_short_headline_and_ends_with_a_whole_word(home, client):
    write_incident(home.objects, summary=f"Inputs have drifted. {'column ' * 100}"[:500])
    assert client.read(INCIDENT_PAGE)["conclusion"].count("column … See the current") == 1
    assert re.search(r">\s*Inputs have drifted.\s*</", client.get(INCIDENT_PAGE).text)


def test_an_incident_links_to_its_runbook_and_names_an_ended_alarm(home, client):
    timeline = [{"at": hours_ago(1), "reason": "AnswerDriftEnded", "message": "It has ended"}]
    write_incident(home.objects, runbook="https://wiki.example/drift", timeline=timeline)
    assert "Prediction drift: alarm ended" in client.read(INCIDENT_PAGE)["timeline"]
    assert 'href="https://wiki.example/drift"' in client.get(INCIDENT_PAGE).text
