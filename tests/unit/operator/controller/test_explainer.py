"""The controller explains a rollback on labels in the background, from a real ledger."""

from dataclasses import replace

import numpy as np
from sluice.services.rollouts.snapshot import Snapshot
from sluice_core.phase import Phase
from sluice_core.types import ModelComparison
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.evidence.by_metric import EvidenceByMetric
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.local_mode.controller import Controller
from support.eventually import eventually
from support.ledger.rows import answered, truth
from support.local.simulated import NAME, SimulatedLaptop, revision_name, wanted
from support.rollout.pairs import ACCURACY, MANY_CLASSES, shadow_policy


def test_the_status_names_the_broken_class_after_a_rollback(tmp_path):
    def open_ledger(_=""):
        return SqliteLedger(tmp_path / "ledger.db")

    class Laptop(SimulatedLaptop):
        def restart(self):
            evidence = LedgerEvidence(lambda: ledger)
            clients = replace(
                self.world.clients,
                evidence=EvidenceByMetric(dict.fromkeys(LedgerEvidence.METRICS, evidence)),
                compare_models=lambda *_: ModelComparison(
                    task="Classification", objective=MANY_CLASSES
                ),
            )
            self.controller = Controller(
                self.home, clients, clock=lambda: self.seconds, open_ledger=open_ledger
            )

    labels = np.random.default_rng(0).choice([*"abcd"], 600).tolist()
    laptop = Laptop.at(tmp_path / "home")
    with open_ledger() as ledger, laptop.controller.explainer.run():
        laptop.wants("1").until(Phase.HEALTHY).home.apply(wanted("2", **shadow_policy(ACCURACY)))
        laptop.until(Phase.SHADOWING).run(2)
        for row, label in enumerate(labels):
            stable = answered(f"r{row}", revision_name("1"), label if row % 20 else "b")
            said = "a" if label == "c" else stable.prediction
            candidate = answered(f"r{row}", revision_name("2"), said, mirrored=True)
            ledger.append_predictions([stable, candidate])
        ledger.append_labels(truth(f"r{row}", label) for row, label in enumerate(labels))
        laptop.until(Phase.ROLLED_BACK, within=30)
        eventually(
            lambda: Snapshot(body=laptop.run(3).home.rollouts.find(NAME)).find_explanation(2),
            within=30,
        )
    (found,) = Snapshot(body=laptop.home.rollouts.find(NAME)).find_explanation(2).findings
    assert (found.where, found.confusions[0].predicted) == ('label = "c"', "a")
