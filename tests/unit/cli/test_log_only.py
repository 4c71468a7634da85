"""What the commands and the console say about a deployment in log-only mode."""

import json
import re

import pytest
from sluice.services.installation.target import Target
from sluice.services.rollouts.snapshot import Snapshot
from sluice.services.rollouts.summary import summarize_rollout
from sluice_core.api.load import parse
from sluice_operator.local_mode.lock import hold_lock
from support.cli.command_line import sluice
from support.console.client import open_console
from support.log_only import build_manifest, open_site

pytestmark = pytest.mark.slow
CLAIMS = re.compile(
    r".*(?:promot(?:ed|ion|ing)|roll(?:ed|s|ing) ?back|(?:all|of|and) traffic).*", re.IGNORECASE
)
COMMANDS = ("rollout get fraud", "rollout list", "rollout explain fraud")
PAGES = ("/", "/deployments/default/fraud", "/deployments/default/fraud/history")


@pytest.mark.parametrize(("flipped", "code"), [(0.002, 0), (0.2, 2)])
def test_screens_recommend_and_claim_nothing_about_traffic(tmp_path, flipped, code):
    with open_site(tmp_path / ".sluice") as site, hold_lock(site.home):
        site.apply()
        site.shadow(flipped)
        home = ("--home", site.home.root)
        texts = [sluice(tmp_path, *one.split(), *home).stdout for one in COMMANDS]
        assert not sluice(tmp_path, "rollout", "replay", "fraud", *home).returncode
        with open_console(Target(home=site.home.root)) as console:
            texts += [re.sub(r"<[^>]*>", "", console.get(one).text) for one in PAGES]
        watched = sluice(tmp_path, "rollout", "watch", "fraud", "--exit-code", *home)

    assert all("recommend" in one.lower() for one in texts)
    assert not CLAIMS.findall("\n".join([*texts, watched.stdout]))
    assert watched.returncode == code


def test_the_summary_leaves_the_cause_of_a_rejection_to_the_gates(tmp_path):
    with open_site(tmp_path / ".sluice") as site:
        site.apply()
        status = site.shadow(0.2)
        body = site.home.rollouts.find("fraud")

    title, logs = summarize_rollout(Snapshot(body=body)).outcome

    assert title.endswith("2 is not recommended.")
    assert status["history"][-1]["cause"] not in logs


def test_a_hold_leads_the_status_of_an_evaluation(tmp_path):
    with open_site(tmp_path / ".sluice") as site:
        site.apply()
        site.shadow(0.2)
        body = site.home.rollouts.find("fraud")
    hold = {"key": "1/pause", "kind": "ManualPause", "blocking": True, "needsUser": True}
    body["status"] |= {
        "phase": "Paused",
        "pause": {"phase": "Shadowing", "reason": "Manual"},
        "candidate": body["status"]["history"][-1]["revision"],
        "holds": [hold | {"message": "Pause by ann"}],
    }
    summary = summarize_rollout(Snapshot(body=body))
    assert summary.outcome[0].endswith("2 was paused by a user.")
    assert summary.action.words == ("rollout", "resume", "fraud")


@pytest.mark.parametrize(
    "options",
    ["--classes a,b --positive b --objective detect", "--objective amount --random-split"],
)
def test_drafted_manifest_has_a_plan(tmp_path, options):
    words = f"rollout init fraud --log-only --candidate-version 2 {options}"
    drafted = sluice(tmp_path, *words.split())
    planned = sluice(tmp_path, "rollout", "plan", "-f", "fraud.yaml")

    assert drafted.returncode == planned.returncode == 0, drafted.stderr + planned.stderr
    assert not CLAIMS.findall(planned.stdout)


def test_backend_type_cannot_change(tmp_path):
    spec = {"model": {"uri": "models:/fraud/1"}, "strategy": {"type": "Canary"}}
    (tmp_path / "fraud.yaml").write_text(json.dumps(build_manifest()))
    with open_site(tmp_path / ".sluice") as site:
        site.home.apply(parse(build_manifest() | {"spec": spec}))
        refused = sluice(tmp_path, "apply", "-f", "fraud.yaml", "--home", site.home.root)

    assert "cannot change to or from External" in refused.stderr
