import json
import re
import shlex
from contextlib import contextmanager
from copy import deepcopy

import pytest
from sluice.services.demo.run import reserve_folder
from sluice.services.installation.target import Target
from sluice_console.screens.overview import FINDINGS_PER_PAGE, ROWS_PER_PAGE
from sluice_kube.resources import INCIDENT, MODEL_DEPLOYMENT
from sluice_operator.local_mode.lock import hold_lock
from support.cli.command_line import sluice
from support.console.client import Html, open_console
from support.console.fleet import build_incident, simulate_fleet, store_copy, store_fleet
from support.rollout.screens import show_rollout


@pytest.fixture(scope="module")
def fleet(tmp_path_factory):
    bodies = simulate_fleet(tmp_path_factory.mktemp("fleet"))
    return {body["metadata"]["name"]: body for body in bodies}


@contextmanager
def serve(root, bodies, incidents=()):
    home = store_fleet(root / "home", bodies, incidents)
    with hold_lock(home), open_console(Target(home=home.root)) as console:
        yield console, home


@pytest.fixture(scope="module")
def site(fleet, tmp_path_factory):
    incidents = build_incident("demand", 2), build_incident("demand", state="Closed")
    with serve(tmp_path_factory.mktemp("site"), fleet.values(), incidents) as served:
        yield served


def list_names(response) -> list[str]:
    return re.findall(r'id="deployment-default\.([^"]+)"', response.text)


@pytest.mark.slow
def test_what_needs_a_person_is_listed_by_urgency_with_a_link_to_act(site):
    response = site[0].get("/")
    found = re.findall(r'<li id="(need-[^"]+)">.*?href="([^"]+)"', response.text, re.DOTALL)
    page = Html(response)
    shown = {
        page[f"{key}.text"].partition(". ")[0]: address.removeprefix("/deployments/default/")
        for key, address in found
    }
    assert shown == {
        "routing: The stable model routing/1 is down": "routing",
        "fraud: fraud/2 was rolled back, because it failed too many requests": "fraud",
        "demand: Incident demand-2 is open": "/incidents/default/demand-2",
        "credit: credit/2 waits for approval by the owner and the validator": "credit/approval",
        "pricing: pricing/2 waits for a manual approval to continue": "pricing",
        "churn: churn/2 was paused by a user": "churn",
        "delays: A gate of delays/2 receives no data": "delays",
        "credit: credit/1 serves without a valid approval": "credit/approval?model=stable",
    }
    topics = [page[key].split()[0] for key, _ in found]
    assert " ".join(topics) == "Outage Incident No Paused Approval Approval Rollback Warning"
    assert "out of memory" in page["findings"]
    assert "all-clear" not in page


@pytest.mark.parametrize(
    "row",
    [
        "demand Healthy demand/1 supply@example.com Low",
        "fraud Rolled back fraud/1 fraud/2 · no traffic Harm payments@example.com High",
        "ranking Progressing ranking/1 ranking/2 · 20% of traffic Inconclusive search@example.com Low",  # noqa: E501
        "delays Progressing delays/1 delays/2 · 20% of traffic No data operations@example.com Low",
        "routing Degraded routing/1 Not serving support@example.com Medium",
        "credit Healthy credit/1 credit/2 · no traffic risk@example.com Medium",
    ],
)
def test_a_row_shows_what_serves_and_how_the_candidate_stands(site, row):
    assert site[0].read("/")[f"deployment-default.{row.split()[0]}"] == row


def test_the_phases_are_those_of_the_command(site, tmp_path):
    listed = sluice(tmp_path, "rollout", "list", "-o", "json", "--home", site[1].root)
    views = json.loads(listed.stdout)
    assert len(views) == 8
    for phase in {view["phase"] for view in views}:
        names = [view["name"] for view in views if view["phase"] == phase]
        assert list_names(site[0].get("/", params={"phase": phase})) == names


@pytest.mark.parametrize(
    ("query", "names"),
    [
        ("q=PAYMENTS", ["fraud"]),
        ("q=pricing/2+revenue", ["pricing"]),
        ("risk=Medium&phase=Degraded&namespace=default", ["routing"]),
        ("q=%3Cscript%3E", []),
    ],
)
def test_filters_select_deployments_without_hiding_what_needs_a_person(site, query, names):
    response = site[0].get(f"/?{query}")
    assert list_names(response) == names
    assert "<script>" not in response.text
    assert Html(response)["findings"].startswith("Outage routing")


@pytest.mark.parametrize(("query", "status"), [("page=x", 400), ("namespace=other", 404)])
def test_an_invalid_address_is_refused(site, query, status):
    assert "cause" in site[0].read(f"/?{query}", status)


@pytest.mark.slow
def test_long_lists_are_paged_and_links_keep_the_filters(fleet, tmp_path):
    with serve(tmp_path, [fleet["routing"]]) as (console, home):
        for number in range(ROWS_PER_PAGE + 1):
            store_copy(home.objects, MODEL_DEPLOYMENT, fleet["fraud"], name=f"fraud-{number:02}")
        first = console.get("/?q=fraud")
        assert len(list_names(first)) == ROWS_PER_PAGE
        assert first.text.count('<li id="need-') == FINDINGS_PER_PAGE
        assert 'href="/?q=fraud&amp;page=2#deployments"' in first.text
        for page in (2, 99):
            assert list_names(console.get(f"/?q=fraud&page={page}")) == ["fraud-50"]
        assert "Outage 1 Rollback 51" in Html(first)["topics"]
        assert "routing" not in console.read("/?topic=rollback")["findings"]


def test_all_clear_is_shown_only_while_everything_is_readable(fleet, tmp_path):
    healthy = fleet["demand"], fleet["ranking"]
    with serve(tmp_path, healthy, [build_incident("demand", state="Closed")]) as (console, home):
        assert "all-clear" in console.read("/")
        home.objects.path(INCIDENT, ("default", "demand-1")).write_text("{")
        home.objects.path(MODEL_DEPLOYMENT, ("default", "demand")).write_text("[]")
        damaged = fleet["demand"] | {"status": {"conditions": 5}}
        store_copy(home.objects, MODEL_DEPLOYMENT, damaged, name="edited")
        page = console.read("/")
    assert "all-clear" not in page
    for name in ("demand-1.json", "demand.json", "deployment edited"):
        assert name in page["problems"]
    assert "deployment-default.ranking" in page


def test_a_change_that_no_controller_has_processed_is_not_all_clear(fleet, tmp_path):
    with serve(tmp_path, [fleet["demand"]]) as (console, home):
        for name in ("demand", "new"):
            metadata = {"name": name, "namespace": "default"}
            home.objects.put(
                MODEL_DEPLOYMENT, {"metadata": metadata, "spec": fleet["churn"]["spec"]}
            )
        page = console.read("/")
    assert page["findings"].count("The controller has not processed the latest change.") == 2
    assert page["deployment-default.demand"].startswith("demand Pending demand/1")
    assert page["deployment-default.new"].startswith("new Pending No model yet churn/2")


def test_a_stopped_installation_serves_nothing_and_proves_nothing(fleet, tmp_path):
    home = store_fleet(tmp_path / "home", [fleet["demand"], fleet["ranking"]])
    with open_console(Target(home=home.root)) as console:
        page = console.read("/")
    assert "all-clear" not in page
    assert shlex.join(["sluice", "up", "--home", str(home.root)]) in page["stopped"]
    row = page["deployment-default.ranking"]
    assert row.startswith("ranking Stopped ranking/1 Not serving ranking/2 · no traffic search@")


def test_a_gate_that_has_counted_nothing_for_minutes_needs_a_person(fleet, tmp_path):
    body = deepcopy(fleet["ranking"])
    body["status"]["gates"][0]["samples"] = 0
    del body["status"]["gates"][0]["arrivals"]  # as before 0.4
    with serve(tmp_path, [body]) as (console, _):
        assert "errors counted nothing so far" in console.read("/")["findings"]


def test_markup_in_owners_and_incidents_stays_text(fleet, tmp_path):
    body, markup = deepcopy(fleet["demand"]), "<img src=x onerror=alert(1)>"
    body["spec"]["governance"]["owner"] = markup
    with serve(tmp_path, [body], [build_incident("demand", summary=markup)]) as (console, _):
        page = console.read("/")
    assert "img" not in page.tags
    assert markup in page["findings"]
    assert markup in page["rows"]


def test_a_demo_that_is_still_training_is_announced(tmp_path):
    (tmp_path / "project").mkdir()
    (tmp_path / "project" / "demo.yaml").touch()
    with open_console(Target(home=tmp_path / "home")) as console:
        with reserve_folder(tmp_path):
            assert "training its models" in console.read("/")["demo"]
        assert "demo" not in console.read("/")


def test_a_missing_state_directory_is_named_and_not_created(tmp_path):
    with open_console(Target(home=tmp_path / "none")) as console:
        text = console.read("/")["no-deployments"]
    assert f"There is no state directory at {tmp_path / 'none'}" in text
    assert "sluice console -n NAMESPACE" in text
    assert not (tmp_path / "none").exists()


def add_condition(body, kind, reason, message):
    changed = deepcopy(body)
    condition = {"type": kind, "status": "False", "reason": reason, "message": message}
    changed["status"]["conditions"].append(condition)
    return changed


@pytest.mark.parametrize("state", ["Open", "Closed"])
def test_an_alarm_is_listed_once_even_after_its_incident_was_closed(fleet, tmp_path, state):
    body = add_condition(fleet["demand"], "MonitorOk", "Alarm", "Accuracy is 0.42")
    with serve(tmp_path, [body], [build_incident("demand", state=state)]) as (console, _):
        page, rollout = console.read("/"), console.get("/deployments/default/demand").text
    assert page["needs-you"].startswith("Needs you 1 ")
    assert ("Accuracy is 0.42" in page["findings"]) is (state == "Closed")
    assert "notice good" not in rollout


def test_a_problem_with_the_labels_of_a_namespace_is_listed_once(fleet, tmp_path):
    problem = "LabelsOnTime", "ImportFailed", "The import of labels from a.csv failed"
    bodies = [add_condition(fleet[name], *problem) for name in ("demand", "ranking")]
    with serve(tmp_path, bodies) as (console, _):
        assert console.read("/")["findings"].count("a.csv") == 1


def test_failing_requests_lead_to_the_error_in_a_response(fleet, tmp_path):
    body = deepcopy(fleet["demand"])
    (ready,) = (one for one in body["status"]["conditions"] if one["type"] == "Ready")
    ready |= {"status": "False", "reason": "RequestsFailing", "message": "It failed 20 (5xx)"}
    with serve(tmp_path, [body]) as (console, _):
        status = console.read("/deployments/default/demand")["status"]
    assert all(one in status for one in ("stale feature view", "sluice ask demand"))
    assert show_rollout(body).endswith("  sluice ask demand\n")
