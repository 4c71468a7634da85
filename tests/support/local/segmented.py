"""The local controller with labels by segment that a test supplies."""

from dataclasses import replace

from sluice_core.api.v1alpha1 import Metric
from sluice_core.types import ModelComparison
from sluice_operator.local_mode.controller import Controller

from support.local.simulated import HEALTHY, NAME, SimulatedLaptop, uri, wanted
from support.operator.segments import paired_window
from support.rollout.screens import read_view

GATE = {"name": "quality", "metric": "Accuracy", "comparison": "Paired", "margin": "0.02"}
WITH_GROUP = ModelComparison(task="Classification", segments=("group",))


class SegmentedLaptop(SimulatedLaptop):
    comparison = WITH_GROUP
    labels = idle = paired_window()

    def restart(self):
        clients = replace(
            self.world.clients,
            evidence=self,
            compare_models=lambda *_: self.comparison,
            builtin_metrics=frozenset({Metric.ACCURACY}),
        )
        self.controller = Controller(self.home, clients, self.hear, clock=lambda: self.seconds)

    def windows(self, _name, queries):
        labels, self.labels, self.queries = self.labels, self.idle, queries
        return tuple(
            replace(labels, gate=one.gate, segments=labels.segments if one.by else ())
            for one in queries
        )

    def format_query(self, _query):
        return ""

    def apply(self, *gates, analysis=None, **changes):
        self.world.behaviours[uri("2")] = HEALTHY
        gates = gates or [GATE | changes]
        analysis = {"gates": ["quality"], **(analysis or {})}
        last = {"analysis": analysis} if GATE["name"] in str(gates) else {"pause": {}}
        strategy = {"type": "Shadow", "steps": [{"mirror": {"percent": 100}}, last]}
        self.home.apply(wanted("2", strategy=strategy, gates=list(gates)))
        return self.run(6)

    def label(self, *segments, **more):
        self.labels = paired_window(*segments, **more)
        return self.run(20)

    @property
    def view(self):
        return read_view(self.home.rollouts.find(NAME))

    @property
    def quality(self):
        return next(one for one in self.view["conditions"] if one["type"] == "QualityJudged")

    @property
    def evidence(self):
        return self.status.gates["quality"].evidence

    def find_event(self, reason):
        return next(one.message for one in reversed(self.told) if one.reason == reason)
