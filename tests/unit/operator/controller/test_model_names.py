"""Statuses, records, events and metrics show a model's name and version next to its hash."""

from pathlib import Path

import pytest
from sluice_core.api.status import PinnedRevision, RegistryStatus
from sluice_core.model_name import format_model
from sluice_core.phase import Phase
from sluice_core.types import ActionVerb, Revision
from sluice_kube.resources import MODEL_DEPLOYMENT, ROLLOUT_ACTION
from sluice_operator.controller.metrics import Metrics
from sluice_operator.controller.model_names import add_model_names, name_model
from sluice_operator.controller.settings import Settings
from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.world import World
from support.local.simulated import FAILING, NAME, SimulatedLaptop, revision_name
from support.operator.world import OperatorWorld


@pytest.mark.parametrize(
    ("uri", "name"),
    [
        ("models:/churn/3", "churn/3"),
        ("models:/churn@champion", "churn@champion"),
        ("s3://models/v2", "s3://models/v2"),
        ("s3://bucket/team/churn/v2/", "s3://.../churn/v2"),
        (f"s3://mlflow/7/{'0123abcd' * 4}/artifacts/model", "s3://.../7/0123abcd"),
        ("s3://model", "s3://model"),
        ("https://jo:secret@host/churn.tar?sig=secret&next=a://b", "https://***@host/churn.tar"),
        ("/srv/models/churn/4", ".../churn/4"),
        ("/models/4", "/models/4"),
        ("s3://a/b\nc", "s3://a/b\\nc"),
        (f"models:/{'x' * 300}/12", f"...{'x' * 58}/12"),
    ],
)
def test_a_uri_is_shortened_to_what_identifies_the_model(uri: str, name: str) -> None:
    assert format_model(uri) == name


def test_a_pinned_alias_is_named_by_its_version() -> None:
    revision = Revision(name="churn-0123abcd", uri="models:/churn@champion")
    pinned = PinnedRevision(name=revision.name, uri="models:/churn/7")
    assert name_model(revision, RegistryStatus(pinned=(pinned,))) == "churn/7"


def test_only_the_first_whole_mention_of_a_revision_gets_a_name() -> None:
    others = "eu-a-0123abcd a-0123abcd_1 models/a-0123abcd a-0123abcd-0"
    named = add_model_names(f"{others} a-0123abcd: a-0123abcd", {"a-0123abcd": "a/1"})
    assert named == f"{others} a/1 (a-0123abcd): a-0123abcd"


def test_the_records_of_a_rollback_name_the_model(tmp_path: Path) -> None:
    laptop = SimulatedLaptop.at(tmp_path).wants("1").until(Phase.HEALTHY)
    laptop.wants("2", FAILING).until(Phase.PROGRESSING)
    during = laptop.home.objects.get(MODEL_DEPLOYMENT, "default", NAME)["status"]
    assert (during["stable"]["model"], during["candidate"]["model"]) == ("churn/1", "churn/2")
    assert during["step"]["display"]

    laptop.until(Phase.ROLLED_BACK).ask(ActionVerb.ABORT, "2")
    laptop.run(5)

    after = laptop.home.objects.get(MODEL_DEPLOYMENT, "default", NAME)["status"]
    assert (after["step"]["display"], after["step"]["index"]) == ("", 1)
    stalled = next(one for one in after["conditions"] if one["type"] == "Stalled")
    assert stalled["reason"] == "Idle"
    assert [run["spec"]["model"] for run in laptop.home.rollouts.runs(NAME)] == [
        "churn/1",
        "churn/2",
    ]
    assert [one["status"]["model"] for one in laptop.home.objects.list(ROLLOUT_ACTION)] == [
        "churn/2"
    ]
    named = {event.reason for event in laptop.told if "churn/2" in event.message}
    assert named >= {"RolloutStarted", "StepStarted", "GateHarm", "RollingBack", "RolledBack"}
    assert all(event.message.count("churn/2") <= 1 for event in laptop.told)
    replayed = [event for one in laptop.home.replay(NAME, 2) for event in one.decision.events]
    assert any(revision_name("2") in event.message for event in replayed)
    assert not any("churn/2" in event.message for event in replayed)


def test_the_info_metric_has_one_series_for_each_revision() -> None:
    good, bad = "s3://models/good", "s3://models/bad"
    operator = OperatorWorld(World(behaviours={good: Behaviour(), bad: Behaviour(error_rate=0.5)}))
    metrics = Metrics(Settings(identity="me"), lambda: operator.reconciler.states_by_key)

    def read_roles() -> list[tuple[str, str]]:
        (family,) = (one for one in metrics.registry.collect() if "revision_info" in one.name)
        return sorted((one.labels["role"], one.labels["model"]) for one in family.samples)

    operator.apply(good)
    operator.run(20)
    assert read_roles() == [("stable", good)]
    operator.apply(bad)
    operator.run(2)
    assert read_roles() == [("candidate", bad), ("stable", good)]
    operator.run(120)
    assert read_roles() == [("removed", bad), ("stable", good)]
