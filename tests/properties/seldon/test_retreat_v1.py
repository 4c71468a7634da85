"""Seldon Core 1 moves traffic only if no replica is missing, but a rollback still completes."""

from dataclasses import replace

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from sluice_core.types import DesiredTraffic
from sluice_operator.backend.seldon.version import V1
from support.conditions import count_if
from support.seldon.states import Manner
from support.seldon.world import NAMESPACE, ONE, TWO, SeldonWorld, only

REPLICAS = 3
TRIED = DesiredTraffic(stable=ONE, candidate=TWO, epoch=1)
TROUBLE = st.one_of(
    st.tuples(st.just("crash"), st.sampled_from((ONE.name, TWO.name))),
    st.tuples(st.just("replicas"), st.integers(1, 5)),
    st.tuples(st.just("time"), st.sampled_from((0.5, 5.0))),
)


class Story:
    """A candidate with traffic, while replicas of both revisions start, stop and crash."""

    def __init__(self, routing):
        self.world = SeldonWorld(dialect=V1, manner=Manner(load_seconds=2.0))
        self.world.place = replace(self.world.place, replicas=REPLICAS)
        self.world.run(DesiredTraffic(stable=ONE))
        self.world.run(routing, turns=12)

    def happen(self, what, value):
        if what == "replicas":
            self.world.place = replace(self.world.place, replicas=value)
        elif what == "time":
            self.world.paint(value)
        elif value != ONE.name or self.answering(ONE.name) > 1:
            self.world.painter.pods(NAMESPACE).crash(value)
            self.world.paint(0.0)

    def answering(self, name):
        return self.world.painter.pods(NAMESPACE).answering(name)


@pytest.mark.at_least(stable_ready=30)
@pytest.mark.slow
@settings(
    max_examples=80, deadline=None, suppress_health_check=[HealthCheck.too_slow], derandomize=True
)
@given(
    traffic=st.sampled_from(({"weight": 10}, {"weight": 100}, {"mirror": 20})),
    before=st.lists(TROUBLE, max_size=6),
    after=st.lists(TROUBLE, max_size=3),
)
def test_a_rollback_completes_despite_crashes_while_stable_has_one_ready_replica(
    traffic, before, after
):
    story = Story(replace(TRIED, **traffic))
    for what, value in before:
        story.happen(what, value)
        story.world.run(replace(TRIED, **traffic), turns=1)
    retreat = replace(TRIED, epoch=2)
    story.world.route(retreat)
    for what, value in after:
        story.happen(what, value)
    seen = story.world.run(retreat, turns=4)
    if count_if("stable_ready", story.answering(ONE.name)):
        assert seen.routes == only(ONE.name)
