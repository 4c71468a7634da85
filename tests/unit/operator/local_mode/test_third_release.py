"""The records that commit e825806 wrote replay exactly, and its rollouts continue.

That commit's local controller wrote both files in `earlier/`, with a SQLite ledger. They must not
be regenerated. Each line of the runs has the journal and the displayed decisions of one attempt.
"""

import json
import lzma
from dataclasses import replace
from datetime import timedelta
from functools import cache
from pathlib import Path

import numpy as np
import pytest
from sluice.services.history.source import find_mismatches
from sluice.services.installation.home import open_home
from sluice_core.api.v1alpha1 import Metric
from sluice_core.phase import Phase
from sluice_core.tally import ModelObjective
from sluice_core.types import ModelComparison
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.local_mode.controller import Controller
from sluice_operator.rollout.replay import entry_from_dict, replay_entries
from sluice_operator.simulation.world import START
from support.data.archives import extract_archive
from support.ledger.rows import answered, truth
from support.local.simulated import HEALTHY, NAME, SimulatedLaptop, revision_name, uri

EARLIER = Path(__file__).with_name("earlier")
CASES = {
    "accuracy": "Paired Accuracy: a promotion with a bake, harm, harm in a segment, a time limit",
    "errors": "Paired MeanAbsoluteError: the same, with a cap and a margin in the target's unit",
    "builtin-classes": "the built-in quality guardrails of a shadow and a canary",
    "builtin-amounts": "the same for a regression",
    "users": "named users, a dominant user and labels with a maturity",
    "limits": "Absolute and RejectionRate gates, and harm during a bake",
    "actions": "approval of a step, pause, restart, resume, abort, retry, full promotion and undo",
    "governance": "approvals, and a rejection during a shadow",
}
SHADOWS = {
    "accuracy": ("quality", "Classification", ModelObjective(goal="classify", positive="1")),
    "error": ("quality", "Regression", None),
    "builtin": ("shadow-quality", "Classification", ModelObjective(goal="classify", positive="1")),
}
"""The gate, task and objective of each state directory. Its shadow has 60 labels for 100 pairs.
Only upgraded model servers publish an objective."""
STOPPED_AT = START + timedelta(seconds=14)


@cache
def read_runs():
    lines = lzma.decompress((EARLIER / "runs-e825806.jsonl.xz").read_bytes()).splitlines()
    return [json.loads(line) for line in lines]


@pytest.mark.parametrize("case", CASES)
def test_records_replay_exactly_and_lead_to_the_displayed_decisions(case):
    runs = [run for run in read_runs() if run["case"] == case]
    assert len(runs) >= 3
    for run in runs:
        replay = list(replay_entries(map(entry_from_dict, run["entries"])))
        assert len(replay) == len(run["entries"])
        assert [one.decision.status.message for one in replay if not one.equal] == []
        assert list(find_mismatches(replay, run["decisions"])) == []


@pytest.fixture(params=SHADOWS)
def shadow(request):
    return request.param


@pytest.fixture
def laptop(tmp_path, shadow):
    """Provide the current controller on a state directory that was stopped during a shadow."""
    extract_archive(EARLIER / "homes-0.1.0-e825806.tar.xz", tmp_path)
    _, task, objective = SHADOWS[shadow]
    comparison = ModelComparison(task=task, segments=("group",), objective=objective)

    class Laptop(SimulatedLaptop):
        def restart(self):
            self.ledger, source = ledger, LedgerEvidence(lambda: ledger)
            sources = dict.fromkeys(Metric, self.world) | dict.fromkeys(source.METRICS, source)
            clients = replace(
                self.world.clients,
                evidence=EvidenceByMetric(sources),
                compare_models=lambda *_: comparison,
                builtin_metrics=frozenset(Metric),
            )
            self.controller = Controller(self.home, clients, self.hear, clock=lambda: self.seconds)

    with SqliteLedger(tmp_path / shadow / "ledger.db", STOPPED_AT.timestamp) as ledger:
        made = Laptop(home=open_home(tmp_path / shadow))
        made.world.now = STOPPED_AT
        made.world.behaviours |= {uri("1"): HEALTHY, uri("2"): HEALTHY}
        yield made.run(4)


def add_labelled_pairs(ledger, *, is_worse, rows=900):
    """Stable is wrong on a fifth of the rows. A worse candidate is wrong on half of them."""
    rng, names = np.random.default_rng(1), (revision_name("1"), revision_name("2"))
    labels, draws = rng.integers(2, size=rows), rng.random(rows)
    ledger.append_predictions(
        answered(
            f"new{row}",
            name,
            str(labels[row] ^ (draws[row] < share)),
            mirrored=name == names[1],
            segments={f"{names[1]}/group": "abc"[row % 3]},
        )
        for name, share in zip(names, (0.2, 0.5 if is_worse else 0.2), strict=True)
        for row in range(rows)
    )
    ledger.append_labels(truth(f"new{row}", str(labels[row])) for row in range(rows))


@pytest.mark.slow
def test_a_shadow_keeps_its_evidence_and_counts_the_labels_of_earlier_pairs(laptop, shadow):
    gate = SHADOWS[shadow][0]
    assert laptop.status.phase is Phase.SHADOWING
    assert laptop.status.gates[gate].evidence.samples == 60
    assert laptop.status.gates["errors"].evidence.samples >= 4_800
    laptop.ledger.append_labels(truth(f"r{row}", "1") for row in range(61, 101))
    assert laptop.run(1).status.gates[gate].evidence.samples == 100


@pytest.mark.slow
@pytest.mark.parametrize("is_worse", [False, True])
def test_a_shadow_reaches_its_verdict_and_the_whole_record_replays(laptop, is_worse):
    add_labelled_pairs(laptop.ledger, is_worse=is_worse)
    laptop.until(Phase.ROLLED_BACK if is_worse else Phase.HEALTHY, within=30)
    assert laptop.status.attempt == 2
    assert all(one.equal for one in laptop.home.replay(NAME, 2))
