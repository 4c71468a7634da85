"""`sluice rehearse` on the command line."""

import json
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from sluice.services.messages.durations import format_seconds
from sluice.services.rehearse.candidate import SimulatedCandidate, parse_candidates
from sluice.services.rehearse.parallel import derive_seed
from sluice.services.rehearse.report import Proportion, TrialStatistics, needs_more_runs
from sluice_core.errors import SpecError
from sluice_operator.simulation.behaviour import Behaviour
from sluice_operator.simulation.trial import RolloutResult, TrialOutcome
from support.cli.printed import assert_error, assert_line
from support.eventually import eventually
from support.messages import assert_message

SLUICE = Path(sys.executable).with_name("sluice")
POLICY = """
apiVersion: sluice.dev/v1alpha1
kind: ModelDeployment
metadata: {name: churn}
spec:
  model: {uri: models:/churn/2}
  strategy:
    type: Canary
    steps:
    - setWeight: 10
    - analysis: {gates: [slo], maxDuration: 20m}
  gates:
  - {name: errors, metric: ErrorRate, comparison: Relative, margin: "1.5"}
  - {name: slo, metric: ErrorRate, comparison: Absolute, margin: "0.02", confirmBursts: false}
  rollback: {bake: 2m}
"""
(EQUAL,) = parse_candidates(["equal"], Behaviour())
WORDS = ("rehearse", "-f", "churn.yaml", "--rate", "30", "--runs", "6", "-j", "2")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    (tmp_path / "churn.yaml").write_text(POLICY)
    return tmp_path


def sluice(folder: Path, *words: str) -> "subprocess.CompletedProcess[str]":
    return subprocess.run(
        [SLUICE, *words], cwd=folder, capture_output=True, text=True, check=False, timeout=280
    )


@pytest.mark.slow
def test_probabilities_and_affected_users_are_written_as_json_and_html(folder):
    words = ("--candidate", "equal", "--candidate", "errors=20", "--html", "page.html")
    done = sluice(folder, *WORDS, *words, "-o", "json")
    assert done.returncode == 0, done.stderr
    told = json.loads(done.stdout)
    equal, worse = told["candidates"]
    assert equal["ends"]["Promoted"]["probability"] == 1.0
    assert worse["ends"]["RolledBack"]["probability"] == 1.0
    assert sum(worse["causes"].values()) == 6
    assert worse["causes"].keys() <= {"errors", "slo"}
    assert worse["hurt"]["median"] > 0
    assert told["proofs"][0]["gate"] == "slo"
    page = (folder / "page.html").read_text()
    assert page.count("<figure") == 3
    assert parse_candidates(["errors=20"], Behaviour())[0].title in page
    assert not re.search(r"(src|href)=[\"']http", page)


@pytest.mark.slow
def test_the_table_reports_an_infeasible_rollout(folder):
    done = sluice(folder, *WORDS, "--rate", "0.2", "--candidate", "equal", "--runs", "2")
    assert EQUAL.title in done.stdout
    assert_line(done.stdout, "Step 2 ", " 10", " 0.2 ", mask=[r"[\d.]+ (h|min)\b"])


@pytest.mark.integration
def test_the_number_of_processes_does_not_change_the_results(folder):
    words = (*WORDS[:-2], "--candidate", "errors=3", "-o", "json")
    one, two = (json.loads(sluice(folder, *words, "-j", jobs).stdout) for jobs in ("1", "2"))
    assert one == two


@contextmanager
def long_rehearsal(folder: Path) -> "Iterator[subprocess.Popen[str]]":
    """Start a long rehearsal in its own process group and wait until it has saved some runs."""
    words = [*WORDS, "--runs", "2000", "--candidate", "equal", "--keep", "kept.jsonl"]
    kept = folder / "kept.jsonl"
    with subprocess.Popen(
        [SLUICE, *words],
        cwd=folder,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as running:
        try:
            eventually(lambda: kept.exists() and kept.read_text().count("\n") >= 4, within=120)
            yield running
        finally:
            running.kill()


@pytest.mark.integration
def test_an_interrupted_rehearsal_reports_partial_results_and_resumes_later(folder):
    words = (*WORDS, "--candidate", "equal", "--keep", "kept.jsonl")
    kept = folder / "kept.jsonl"
    with long_rehearsal(folder) as running:
        os.killpg(running.pid, signal.SIGINT)  # like a terminal
        out, err = running.communicate(timeout=120)
    assert running.returncode == 130, err
    assert EQUAL.title in out
    assert_message(next(line for line in err.splitlines() if "/2000" not in line))

    before = kept.read_text().count("\n")
    again = json.loads(sluice(folder, *words, "-o", "json").stdout)
    assert again["candidates"][0]["runs"] == 6
    assert kept.read_text().count("\n") <= max(before, 6) + 6


@pytest.mark.integration
def test_a_rehearsal_that_is_killed_leaves_no_process(folder):
    def is_gone() -> bool:
        try:
            os.killpg(running.pid, 0)
        except ProcessLookupError:
            return True
        return False

    with long_rehearsal(folder) as running:
        running.kill()
        running.wait()
        assert eventually(is_gone)


@pytest.mark.slow
def test_an_unknown_candidate_and_an_impossible_share_are_refused(folder):
    odd = sluice(folder, *WORDS, "--candidate", "uglier")
    assert odd.returncode == 1
    assert_error(odd.stderr, "InvalidCandidate", "--candidate uglier", "equal")
    share = sluice(folder, *WORDS, "--error-rate", "1.5")
    assert_error(share.stderr, "OutOfRange", "--error-rate 1.5")


def test_each_candidate_is_worse_in_one_way():
    stable = Behaviour()
    equal, errors, slow, wrong, far = parse_candidates(
        ("equal", "errors=2", "slow=5", "accuracy=2", "mean-error=1.5"), stable
    )
    assert equal.behaviour == stable
    assert errors.behaviour.error_rate == 2 * stable.error_rate
    assert slow.behaviour.slow == 5 * stable.slow
    assert wrong.behaviour.worse - wrong.behaviour.better == pytest.approx(0.02)
    assert wrong.behaviour.wrong == pytest.approx(stable.wrong + 0.02)
    assert far.behaviour.mean_error == 1.5
    assert_message(far.title, 1.5)
    for invalid in ("errors=many", "errors=nan", "slow=-1", "accuracy=inf"):
        with pytest.raises(SpecError):
            parse_candidates((invalid,), stable)


def test_an_interval_contains_the_proportion_and_narrows_with_more_runs():
    few, many = Proportion.of(1, 10), Proportion.of(100, 1_000)
    assert few.low < 0.1 < few.high
    assert many.high - many.low < (few.high - few.low) / 5
    assert Proportion.of(0, 200).high == pytest.approx(0.0188, abs=0.0005)


def build_sample(promoted, rolled_back, *, is_worse=False):
    ends = [TrialOutcome.PROMOTED] * promoted + [TrialOutcome.ROLLED_BACK] * rolled_back
    endings = [
        RolloutResult(
            end=end, cause="", seconds=60, requests=1, exposed=1, hurt=0, peak_weight=1, looks=1
        )
        for end in ends
    ]
    candidate = SimulatedCandidate(name="equal", behaviour=Behaviour(), is_worse=is_worse)
    return TrialStatistics(candidate=candidate, endings=endings)


@pytest.mark.parametrize(
    ("promoted", "rolled_back", "is_unclear"),
    [(0, 0, True), (0, 20, False), (1, 19, True), (5, 15, False), (3, 37, True), (4, 76, False)],
)
def test_a_worse_candidate_is_rehearsed_until_its_result_is_clear(
    promoted, rolled_back, is_unclear
):
    assert needs_more_runs(build_sample(promoted, rolled_back, is_worse=True)) is is_unclear


@pytest.mark.slow
def test_only_an_unclear_candidate_gets_further_rollouts(folder):
    words = ("rehearse", "-f", "churn.yaml", "--candidate", "errors=20", "-j", "1", "-o", "json")
    words += ("--rate", "30", "--candidate", "errors=3.3", "--keep", "kept.jsonl")
    clear, unclear = json.loads(sluice(folder, *words).stdout)["candidates"]
    assert clear["runs"] == 20 < unclear["runs"]
    kept = [json.loads(line) for line in (folder / "kept.jsonl").read_text().splitlines()]
    assert sorted(one["run"] for one in kept) == sorted([*range(20), *range(unclear["runs"])])


def test_durations_are_computed_per_outcome():
    sample = build_sample(1, 0)
    assert sample.seconds(TrialOutcome.PROMOTED, 0.5) == 60
    assert sample.seconds(TrialOutcome.ROLLED_BACK, 0.5) is None


def test_each_rollout_has_its_own_seed():
    seeds = {derive_seed(1, number, run) for number in range(9) for run in range(200)}
    assert len(seeds) == 1_800


@pytest.mark.parametrize(
    ("seconds", "words"),
    [(None, "-"), (7.4, "7 s"), (150, "2.5 min"), (7_200, "2 h"), (518_400, "6 days")],
)
def test_durations_are_formatted_with_two_digits(seconds, words):
    assert format_seconds(seconds) == words
