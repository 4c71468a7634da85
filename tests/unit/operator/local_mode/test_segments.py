"""Gates by segment through the controller: status, events, records and `explain`."""

import json
from dataclasses import replace
from io import StringIO

import pytest
from rich.console import Console
from sluice.services.history.explain import decisions_to_dict, select_decisions
from sluice.services.history.source import load_attempt
from sluice.services.rollout_page.page import write_report
from sluice_cli.history import print_decisions
from sluice_core.api.gate import MAX_TOTAL_SEGMENT_COLUMNS
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.phase import Phase
from sluice_core.types import Arm, Cohort, ModelComparison, Verdict, Window
from sluice_judge.segments import list_columns
from sluice_kube.resources import ROLLOUT_RUN
from sluice_operator.rollout.gates import format_findings
from support.local.segmented import GATE, WITH_GROUP, SegmentedLaptop
from support.local.simulated import HEALTHY, NAME, uri, wanted
from support.messages import assert_message
from support.operator.segments import paired_window, pairs
from support.rollout.screens import show_rollout

GOOD, HARMED = pairs("a", 3600, worse=40, better=400), pairs("b", 400, worse=100, better=10)


@pytest.fixture
def laptop(tmp_path):
    return SegmentedLaptop.at(tmp_path).wants("1").until(Phase.HEALTHY)


@pytest.mark.slow
def test_harm_in_a_default_segment_is_named_everywhere_and_stays_text(laptop, tmp_path):
    laptop.apply().label(GOOD, HARMED._replace(value="[/b]<i>\n"))
    name, view = "group=[/b]<i>\\n", laptop.view
    assert view["phase"] == "RolledBack"
    assert view["gates"][0]["segments"][0]["verdict"] == "Harm"
    status = laptop.home.rollouts.find(NAME)["status"]
    stored = ModelDeploymentStatus.model_validate(status).to_dict()
    assert stored["gates"][0]["segments"] == status["gates"][0]["segments"]

    runs = [one for one in laptop.home.objects.list(ROLLOUT_RUN) if one["spec"]["attempt"] == 2]
    (tmp_path / "run.json").write_text(json.dumps({"kind": "List", "items": runs}))
    record = load_attempt(tmp_path / "run.json", "", 0)
    decisions, screen = select_decisions(record, ""), StringIO()
    assert not list(record.mismatched)
    print_decisions(record, decisions, Console(file=screen, width=500))
    assert name in screen.getvalue()
    assert (
        name in show_rollout(laptop.home.rollouts.find(NAME), "--verbose").partition("segment ")[2]
    )
    sentence = decisions_to_dict(record, decisions)["outcome"]["sentence"]
    texts = (laptop.find_event("GateHarm"), laptop.quality["message"], sentence)
    assert all(name in one for one in (*texts, view["message"]))
    assert_message("\n".join(texts))
    write_report(tmp_path / "report.html", record, decisions)
    page = (tmp_path / "report.html").read_text()
    assert "group=[/b]&lt;i&gt;" in page
    assert "<i>" not in page


def test_the_built_in_guardrail_judges_segments(laptop):
    laptop.apply({"name": "errors", "metric": "ErrorRate"}).label(GOOD, HARMED)
    assert laptop.view["phase"] == "RolledBack"
    assert_message(laptop.quality["message"], "shadow-quality", "group=b")


def test_a_gate_reports_that_it_counts_users(laptop):
    cohort = Cohort(matured=30, labelled=30, wrong=3, users=25)
    laptop.apply().labels = replace(paired_window(), coverage=(cohort, cohort))
    state = laptop.run(10).status.gates["quality"]
    assert format_findings(state).params["users"] == 50


def test_an_empty_list_turns_segments_off(laptop):
    laptop.apply(by=[]).label(GOOD, HARMED)
    assert laptop.status.stable.uri == uri("2")
    assert "segments" not in laptop.view["gates"][0]


def test_a_promotion_names_thin_segments_and_columns_that_were_not_judged(laptop):
    laptop.comparison = replace(WITH_GROUP, segments=("group", "region"))
    laptop.apply()
    window = paired_window(GOOD, pairs("rare", 30))
    absent = paired_window(pairs("(absent)", 3630), column="region")
    laptop.labels = replace(window, segments=window.segments + absent.segments)
    assert laptop.run(20).status.stable.uri == uri("2")
    assert laptop.quality["message"] in laptop.find_event("Promoted")
    assert laptop.view["gates"][0]["unjudgedColumns"][0]["code"] == "ColumnNotSent"
    assert_message(laptop.quality["message"], "group=rare", "region")


@pytest.mark.slow
def test_a_named_column_blocks_until_it_is_removed_and_no_label_is_lost(laptop):
    laptop.apply(by=["group"]).label(GOOD._replace(value="(absent)"))
    assert laptop.status.phase is Phase.SHADOWING
    assert_message(laptop.status.message, "group", "`by`", mask=[r"\b(\d+[hms])+\b"])
    assert laptop.apply(by=[]).run(20).status.stable.uri == uri("2")


@pytest.mark.slow
def test_a_running_attempt_keeps_its_evidence_when_default_columns_appear(laptop):
    laptop.comparison = replace(WITH_GROUP, segments=())
    laptop.apply().label(pairs("a", 300, worse=20, better=20))
    laptop.comparison = WITH_GROUP
    laptop.restart()
    assert (laptop.run(10).evidence.samples, laptop.queries[0].by) == (300, ("group",))
    assert all(one.equal for one in laptop.home.replay(NAME, 2))


@pytest.mark.slow
def test_segments_survive_a_restart_while_the_interface_cannot_be_read(laptop):
    before = laptop.apply().label(GOOD, pairs("b", 0, waiting=400)).run(40).evidence.segments
    laptop.comparison = ModelComparison(unknown="Prometheus is unavailable")
    laptop.restart()
    assert laptop.run(10).evidence.verdict is Verdict.INCONCLUSIVE
    assert list_columns(laptop.evidence) == ("group",)
    assert laptop.evidence.segments[0].segments[0] == before[0].segments[0]


def test_columns_beyond_the_limit_are_reported_and_named_ones_come_first(laptop):
    laptop.comparison = replace(WITH_GROUP, segments=tuple("abcdefghij"))
    laptop.apply(GATE, GATE | {"name": "named", "by": list("stuvwxyz")})
    assert [len(one.by) for one in laptop.queries] == [2, 8]
    assert len(laptop.queries[0].tagged) == MAX_TOTAL_SEGMENT_COLUMNS
    codes = [one["code"] for one in laptop.view["gates"][0]["unjudgedColumns"]]
    assert codes.count("TooManyColumns") == 8


SHORT = {"maxDuration": "1m", "onInconclusive": "Rollback"}
SPLIT = {"name": "quality", "metric": "Accuracy", "labels": {"maturity": "1m"}}


@pytest.mark.slow
def test_default_columns_delay_safe_only_until_the_maximum_duration(laptop):
    laptop.apply(analysis=SHORT).label(GOOD, pairs("b", 0, waiting=400))
    assert laptop.status.phase is Phase.SHADOWING
    assert laptop.run(50).status.stable.uri == uri("2")
    assert all(
        "group=b" in one for one in (laptop.quality["message"], laptop.find_event("Promoted"))
    )
    assert all(one.equal for one in laptop.home.replay(NAME, 2))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("changes", "labelled"), [({"by": ["group"]}, GOOD), ({}, pairs("a", 200, 20, 20))]
)
def test_named_columns_and_the_overall_proof_are_required_at_the_maximum_duration(
    laptop, changes, labelled
):
    laptop.apply(analysis=SHORT, **changes).label(labelled, pairs("b", 0, waiting=400))
    assert laptop.run(50).view["phase"] == "RolledBack"


def test_columns_of_the_candidate_that_by_leaves_out_are_reported(laptop):
    laptop.comparison = replace(WITH_GROUP, segments=("group", "region"))
    assert laptop.apply(by=["group"]).label(GOOD).status.stable.uri == uri("2")
    assert [one["code"] for one in laptop.view["gates"][0]["unjudgedColumns"]] == [
        "ColumnNotListed"
    ]
    assert "region" in laptop.find_event("Promoted")


def test_a_promotion_reports_unknown_segment_columns(laptop):
    laptop.comparison = ModelComparison(unknown="no readable package", lacks_baseline=True)
    laptop.apply().label(GOOD)
    assert laptop.quality["message"] in laptop.find_event("Promoted")
    assert_message(laptop.quality["message"], "quality")


def start_canary(laptop, *weights):
    analysis = {"analysis": {"gates": ["quality"]}}
    steps = [step for weight in weights for step in ({"setWeight": weight}, analysis)]
    laptop.world.behaviours[uri("2")] = HEALTHY
    laptop.idle = laptop.labels = split_window(0)
    laptop.home.apply(wanted("2", strategy={"type": "Canary", "steps": steps}, gates=[SPLIT]))
    return laptop.run(6)


def split_window(labels, users=0):
    arm = Arm(total=labels, bad=labels // 10)
    cohort = Cohort(matured=labels, labelled=labels, wrong=arm.bad, users=users)
    segments = paired_window(untagged=labels).segments
    return Window(
        gate="", cursor="1", stable=arm, candidate=arm, coverage=(cohort, cohort), segments=segments
    )


@pytest.mark.slow
def test_stable_gets_time_to_record_a_default_column(laptop):
    start_canary(laptop, 20).labels = split_window(50_000)
    assert laptop.run(40).evidence.verdict is Verdict.INCONCLUSIVE
    laptop.restart()
    assert laptop.run(30).evidence.verdict is Verdict.INCONCLUSIVE
    assert laptop.run(90).status.stable.uri == uri("2")


@pytest.mark.slow
@pytest.mark.parametrize(("users", "version"), [(50_000, "2"), (0, "1")])
def test_safety_lasts_across_steps_only_if_users_were_counted(laptop, users, version):
    laptop.comparison = replace(WITH_GROUP, segments=())
    start_canary(laptop, 20, 40).labels = split_window(50_000, users)
    assert laptop.run(40).status.stable.uri == uri(version)


@pytest.mark.slow
def test_the_status_reports_that_a_gate_needs_new_users(laptop):
    laptop.comparison = replace(WITH_GROUP, segments=())
    start_canary(laptop, 20).labels = split_window(200, users=200)
    assert_message(laptop.run(10).status.message, "quality", mask=[r"\b(\d+[hms])+\b"])
