"""The advice for a model without a package is true, and can be followed."""

import json

import pytest
import yaml
from sluice.services.installation.home import Endpoint
from sluice.services.installation.local import installation
from sluice.services.installation.target import Target
from sluice_cli.main import app
from sluice_operator.local_mode.lock import hold_lock
from support.console.client import open_console
from support.log_only import open_site
from typer.testing import CliRunner

pytestmark = pytest.mark.slow
PAGE = "/deployments/default/fraud"


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    with open_site(tmp_path / ".sluice") as opened, hold_lock(opened.home):
        opened.apply()
        yield opened


def run(site, words):
    result = CliRunner().invoke(app, [*words.split(), "--home", str(site.home.root)])
    return " ".join(f"{result.output} {result.exception or ''}".split())


def read(site, page):
    with open_console(Target(home=site.home.root)) as console:
        return console.get(page).text


@pytest.mark.parametrize(
    ("options", "least"),
    [("classify", [2000]), ("detect", [50]), ("detect --random-split", [2000, 50])],
)
def test_a_log_only_draft_cannot_pass_on_a_good_start(site, tmp_path, options, least):
    run(site, f"rollout init new --log-only --classes a,b --positive b --objective {options}")
    gates = yaml.safe_load((tmp_path / "new.yaml").read_text())["spec"]["gates"]
    assert [one["minSamples"] for one in gates] == least


def test_suspected_harm_calls_for_more_labels(site):
    ids, truth = site.draw(2000, error_rate=0)
    site.log("1", ids, truth ^ (ids % 49 == 1))
    site.log("2", ids, truth ^ (ids % 22 == 0), mirrored=True)
    site.run()
    assert "Next: submit more labels" in run(site, "rollout get fraud")
    assert "Submit more labels" in read(site, PAGE)


@pytest.mark.parametrize(
    ("step", "command", "page"),
    [
        ({"approval": {}}, "check its evidence before", "check its evidence before"),
        ({"pause": {}}, "check its evidence before", "check its evidence before"),
        ({"pause": {"duration": "3s"}}, "or `rollout accept`, or submit", "accept the risk"),
    ],
    ids=["approval", "pause", "timed pause"],
)
def test_nothing_advises_to_continue_while_harm_is_nearly_proven(site, step, command, page):
    steps = [step, {"analysis": {"gates": ["quality"]}}]
    gates = [{"name": "quality", "metric": "Accuracy", "comparison": "Paired"}]
    site.apply("3", strategy={"type": "Shadow", "steps": steps}, gates=gates)
    ids, truth = site.draw(2000, error_rate=0)
    site.log("1", ids, truth ^ (ids % 49 == 1))
    site.log("3", ids, truth ^ (ids % 25 == 0), mirrored=True)
    site.run()
    site.run(2)
    site.run(2)
    assert command in run(site, "rollout get fraud")
    assert page in read(site, PAGE)


def test_retraining_is_left_to_the_owner_of_the_server(site):
    assert "cannot retrain" in run(site, "retrain fraud")
    assert "cannot retrain" in read(site, f"{PAGE}/monitor")


def test_the_audit_expects_no_traffic_in_log_only_mode(site):
    site.shadow()
    for _ in range(3):
        site.controller.audit.run_once()
        site.run()
    gaps = json.loads(run(site, "audit exceptions -o json"))["gaps"]
    assert [one["reason"] for one in gaps] == ["LogOnly"]
    assert "not routed by Sluice" in run(site, "audit request 7")
    assert "use a digest, a revision" in run(site, "audit model fraud")
    revision = json.loads(run(site, "rollout get fraud -o json"))["stable"]
    traced = json.loads(run(site, f"audit model {revision} -o json"))["deployments"]
    assert [one["name"] for one in traced] == ["fraud"]


def test_a_draft_names_the_port_that_sluice_listens_on(site, monkeypatch):
    endpoint = Endpoint(url="http://127.0.0.1:9123", pid=1, workspace=None)
    monkeypatch.setattr(installation, "find_endpoint", lambda _: endpoint)
    options = '--request {"x":1} --response {"price":2.5} --objective amount'
    assert endpoint.url in run(site, f"rollout init new --url {site.url}/predict {options}")


def test_the_approval_page_claims_nothing_about_logged_traffic(site):
    site.shadow(0.2)
    page = read(site, f"{PAGE}/approval")
    assert "NotRecommended, because it was less accurate" in page
    assert not any(one in page for one in ("rolled back", "No client", "keeps serving"))
