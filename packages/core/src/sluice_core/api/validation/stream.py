"""Rules about `spec.stream`."""

from datetime import timedelta
from itertools import combinations

from sluice_core.api.backends import Capability, format_support
from sluice_core.api.stream import TOPIC_FIELDS, Stream
from sluice_core.api.validation.rule import SectionRules

_USES = ("input", "labels", "events", "log")
MIN_LAG = timedelta(seconds=1)
_build_rule = SectionRules[Stream](lambda spec: spec.stream).build

STREAM = (
    _build_rule(
        name="stream-has-a-topic",
        at="spec.stream",
        cel=" || ".join(f"has(self.{name})" for name in _USES),
        message="there is nothing to consume or publish; set input, labels, events or log",
        holds=lambda stream, _: any(name in stream.topics for name in _USES),
    ),
    _build_rule(
        name="scoring-has-three-topics",
        at="spec.stream",
        cel="has(self.input) == has(self.output) && (!has(self.input) || has(self.rejected))",
        message="scoring requires the topics input, output and rejected; set all three",
        holds=lambda stream, _: (
            bool(stream.output and stream.rejected) if stream.input else not stream.output
        ),
    ),
    _build_rule(
        name="stream-topics-differ",
        at="spec.stream",
        cel=" && ".join(
            f"(!has(self.{one}) || !has(self.{other}) || self.{one} != self.{other})"
            for one, other in combinations(TOPIC_FIELDS, 2)
        ),
        message="two fields name the same topic; use a separate topic for each",
        holds=lambda stream, _: len(set(stream.topics.values())) == len(stream.topics),
    ),
    _build_rule(
        name="max-lag-is-long-enough",
        at="spec.stream.maxLag",
        cel="duration(self) >= duration('1s')",
        message="maxLag is too short, because records wait for their batch; use at least 1s",
        holds=lambda stream, _: stream.max_lag >= MIN_LAG,
    ),
    _build_rule(
        name="stream-needs-v2",
        at="spec",
        cel=f"!has(self.stream) || {format_support(Capability.STREAMS)}",
        message="SeldonV1 does not support stream; remove it, or set backend.type: SeldonV2",
        holds=lambda _, spec: spec.backend.type.supports(Capability.STREAMS),
    ),
)
