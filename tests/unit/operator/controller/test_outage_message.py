"""The status message of a rollout that is paused because stable is unavailable."""

from dataclasses import replace
from datetime import timedelta

import pytest
import yaml
from jsonschema import Draft7Validator
from sluice_operator.controller.status import StatusView
from sluice_operator.rollout.rules.failover import fail_over_to_candidate
from support.house import ROOT
from support.rollout.screens import read_view
from support.rollout.specs import CANDIDATE, NOW, STABLE, sight, spec, status


@pytest.mark.parametrize("weight", [0, 10])
def test_the_outage_is_described_once_with_its_current_cause(weight):
    before = status(weight=weight, stable_silent_since=NOW - timedelta(minutes=1))
    seen = sight(ready=frozenset({CANDIDATE.name}), failed={STABLE.name: "3 failed starts"})
    paused = fail_over_to_candidate(spec(), before, seen).status
    later = replace(seen, serving=replace(seen.serving, failed={STABLE.name: "9 failed starts"}))
    shown = StatusView(spec=spec(), status=paused, seen=later).to_dict({"metadata": {}})
    assert shown["message"] == paused.message.replace("3 failed", "9 failed")
    assert shown["decided"] == paused.message


def test_a_ready_revision_reports_why_its_replacement_pod_fails():
    seen = sight(ready=frozenset({STABLE.name}), failed={STABLE.name: "other predictions"})
    shown = StatusView(spec=spec(), status=status(), seen=seen).to_dict({"metadata": {}})
    ready = next(one for one in shown["conditions"] if one["type"] == "Ready")
    assert (ready["status"], ready["message"].endswith("other predictions")) == ("True", True)
    body = {"metadata": {"name": "churn"}, "spec": spec().to_dict(), "status": shown}
    assert read_view(body)["failed"] == {STABLE.name: "other predictions"}


def test_a_long_failure_and_many_new_inputs_fit_the_crd():
    seen = sight(ready=frozenset({STABLE.name}), failed={CANDIDATE.name: "Traceback " * 500})
    names = tuple(f"input/column{one}" for one in range(1000))
    view = StatusView(spec=spec(), status=status(new_inputs=names), seen=seen)
    crd = yaml.safe_load(next(ROOT.glob("manifests/crd*/*modeldeployments*")).read_text())
    schema = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]
    errors = Draft7Validator(schema).iter_errors(view.to_dict({"metadata": {}}))
    assert [one.json_path for one in errors] == []
