import html
import json
import re
import shlex
from threading import Event

import pytest
from sluice.services.approvals import package_cache
from sluice_components.errors import RegistryUnavailableError
from sluice_console.rendering import name_buttons
from sluice_core.phase import Phase
from sluice_kube.resources import MODEL_ATTESTATION
from support.cli.command_line import sluice
from support.console.client import Html, open_console
from support.console.fleet import MANUAL
from support.console.governed import PAGE, build_packages, run_site
from support.eventually import eventually
from support.rollout.clearance import OWNER, VALIDATOR

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    return build_packages(tmp_path_factory.mktemp("models"))


@pytest.fixture
def site(tmp_path, monkeypatch):
    with run_site(tmp_path, monkeypatch) as running:
        yield running


@pytest.fixture
def console(site):
    with open_console(site.target) as client:
        yield client


@pytest.fixture
def waiting(site, packages):
    """The first model serves, and the second waits for two approvals."""
    site.govern()
    site.release(packages[0])
    site.deploy(packages[1])
    return site


def open_form(console, button: str, page: str = PAGE) -> Html:
    (address,) = re.findall(rf'id="{button}" href="([^"]+)"', console.get(page).text)
    return console.read(html.unescape(address))


def decide(console, button: str, by: str, page: str = PAGE, **typed: str) -> Html:
    form = open_form(console, button, page)
    response = console.submit(form, "decide", **{"reason": "Reviewed", "by": by} | typed)
    assert response.status_code == 200, response.text
    return Html(response)


def test_the_candidate_is_beside_stable_with_the_numbers_of_the_command(waiting, console, tmp_path):
    page = console.read(PAGE)
    shown = sluice(tmp_path, "approvals", "churn", "-o", "json", "--home", waiting.home.root)
    request = json.loads(shown.stdout)
    assert page["conclusion"].startswith("churn/2 is not cleared for release: it has 3 unmet")
    for one in request["conditions"]:
        place = "met" if one["met"] else "unmet"
        assert name_buttons(one["message"]).replace("`", "") in page[place]
    assert "Owner approval needs 1 approval as owner" in page["unmet"]
    new, old = (request[key]["metrics"] for key in ("model", "stable"))
    assert f"roc_auc {new['roc_auc']:.4g} {old['roc_auc']:.4g}" in page["metrics"]
    low, high = re.findall(rf" accuracy {new['accuracy']:.4g} \((\S+) to (\S+)\)", page["metrics"])[
        0
    ]
    assert float(low) < new["accuracy"] < float(high) < float(low) + 0.1
    assert page["slice-1"].startswith("Accuracy by hour")
    assert "scores worse on accuracy, " in page["tally"]
    assert "recall" in page["same-metrics"]
    assert page.main_actions == ["See the hold-out metrics"]
    assert "Built-in guardrails rejections, canary-quality" in page["policy"]
    assert "BB" in page["protected-1"]
    assert page["schema"] == "Schema change carrier: adds the category DD"
    assert re.search("RandomForest.*LogisticRegression", page["changes"])
    assert "Signed with ci the same" in page["checks"]
    assert request["policyDigest"] in page["policy"]


def test_two_people_release_a_model_and_one_person_counts_once(waiting, console):
    markup = "<img src=x onerror=alert(1)>"
    assert (
        "Recorded the approval" in decide(console, "approve-owner", OWNER, reason=markup)["notice"]
    )
    assert "does not count" in decide(console, "approve-validator", OWNER)["notice"]
    page = decide(console, "approve-validator", VALIDATOR)
    assert page["conclusion"] == "churn/2 meets all conditions of the risk class Medium."
    assert markup in page["decisions"]
    assert "img" not in page.tags
    waiting.laptop.until(Phase.PROGRESSING)


def test_a_repeated_approval_is_stored_once_and_does_not_lift_a_later_rejection(waiting, console):
    form = open_form(console, "approve-owner")
    assert "Not authenticated" in form["signer"]
    typed = {"reason": "Reviewed", "by": OWNER, "expires": "720h"}
    console.submit(form, "decide", **typed)
    assert decide(console, "reject-owner", OWNER)["conclusion"].startswith("churn/2 was rejected.")
    page = Html(console.submit(form, "decide", **typed))
    assert "already recorded" in page["notice"]
    assert page["conclusion"].startswith("churn/2 was rejected.")
    assert len(waiting.list_decisions()) == 4


@pytest.mark.parametrize("change", ["model", "rollout policy"])
def test_a_form_for_another_model_or_policy_records_nothing(waiting, console, packages, change):
    form = open_form(console, "approve-owner")
    if change == "model":
        waiting.deploy(packages[0])
    else:
        waiting.deploy(packages[1], strategy=MANUAL)
    response = console.submit(form, "decide", reason="Reviewed", by=OWNER)
    assert response.status_code == 409
    assert f"the {change} now has the digest" in Html(response)["cause"]
    assert len(waiting.list_decisions()) == 2


def test_invalid_and_handmade_requests_record_nothing(waiting, console):
    form = open_form(console, "override-emergency")
    typed = {"reason": "Outage <b>7</b>", "by": OWNER, "expires": "4h"}
    for wrong, cause in (
        ({"expires": "48h"}, "at most 24 hours"),
        ({"expires": ""}, "an override needs “Valid for”"),
        ({"by": " "}, "“Your name” is empty"),
    ):
        response = console.submit(form, "decide", **typed | wrong)
        assert response.status_code == 400
        assert cause in Html(response)["error"]
        assert typed["reason"] in Html(response)["decide"]
    action, hidden = form.forms["decide"]
    assert console.post(action, data=typed).status_code == 403
    for address, status in (
        (re.sub(r"digest=[^&]*", "digest=", action), 409),
        (action.replace("/override", "/approve"), 409),
        (action.replace("/override?", "/revoke?role=owner&"), 409),
        (action.replace("/override", "/delete"), 400),
    ):
        assert console.post(address, data=hidden | typed).status_code == status
    assert len(waiting.list_decisions()) == 2


def test_an_override_waives_the_conditions_until_it_is_ended(waiting, console):
    page = decide(console, "override-emergency", OWNER, expires="4h")
    assert page["conclusion"].startswith("An emergency override releases churn/2 until")
    assert page["condition-OwnerApproval"].startswith("Waived")
    assert "not cleared" in decide(console, "revoke-emergency", OWNER)["conclusion"]


def test_the_approval_of_the_stable_model_can_be_revoked(waiting, console):
    page = decide(console, "revoke-owner", OWNER, f"{PAGE}?model=stable")
    assert page["conclusion"].startswith("churn/1 serves, but")
    assert "stable-problem" in console.read(PAGE)


def test_each_form_shows_a_command_that_makes_the_same_decision(waiting, console, tmp_path):
    buttons = "approve-owner revoke-owner override-emergency revoke-emergency reject-validator"
    for button in buttons.split():
        command = open_form(console, button)["command"].removesuffix("Copy")
        done = sluice(tmp_path, *shlex.split(command)[1:], "-o", "json")
        assert done.returncode == 0, done.stderr
        made = json.loads(done.stdout)["decision"]
        assert f"{made['decision']}-{made['role'] or 'emergency'}".lower() == button


def test_a_hung_or_failing_registry_does_not_prevent_a_rejection(
    site, console, packages, monkeypatch
):
    released = Event()

    def hang(*_):
        released.wait(60)
        raise RegistryUnavailableError("MLflow does not respond")

    monkeypatch.setattr(package_cache, "build_from_package", hang)
    monkeypatch.setattr(package_cache, "WAIT_SECONDS", 0)
    site.govern()
    site.deploy(packages[0], attach=False)
    page = decide(console, "reject-validator", VALIDATOR)
    assert "Still reading" in page["package-1"]
    assert VALIDATOR in page["condition-NoRejection"]
    released.set()
    eventually(lambda: "MLflow does not respond" in console.read(PAGE)["package-1"])


def test_an_approval_attaches_the_evidence_that_was_read_from_the_package(site, console, packages):
    site.govern()
    site.deploy(packages[0], attach=False)
    eventually(lambda: "roc_auc" in console.get(PAGE).text)
    assert not site.home.objects.list(MODEL_ATTESTATION)
    decide(console, "approve-owner", OWNER)
    assert "meets all conditions" in decide(console, "approve-validator", VALIDATOR)["conclusion"]


def test_without_a_policy_the_models_are_compared_and_a_manual_step_is_linked(
    site, console, packages
):
    site.deploy(packages[0])
    site.laptop.until(Phase.HEALTHY)
    assert console.read(PAGE)["conclusion"].startswith("No governance policy applies")
    unpinned = {"uri": packages[1].folder.as_uri()}
    site.deploy(packages[1], attach=False, model=unpinned, strategy=MANUAL)
    site.laptop.until(Phase.PROGRESSING).run(2)
    eventually(lambda: "category DD" in console.get(PAGE).text)
    response = console.get(PAGE)
    assert "waits for a manual approval" in Html(response)["conclusion"]
    assert "decide" not in Html(response)
    (address,) = re.findall(r'href="([^"]+/actions/promote[^"]+)"', response.text)
    assert site.laptop.status.candidate.name in address
    assert "confirm" in console.read(html.unescape(address)).forms


def test_a_deployment_that_no_controller_has_seen_offers_no_decision(site, console):
    site.laptop.wants("1")
    page = console.read(PAGE)
    assert page["conclusion"].startswith("The controller has not assessed churn/1 yet.")
    assert "decide" not in page
    assert "no stable model" in console.read(f"{PAGE}?model=stable", 404)["cause"]
    assert "not found" in console.read(PAGE.replace("churn", "other"), 404)["cause"]
