"""The offsets that select a fixed set of records, and their text in a model's lineage."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final, Self

from sluice_topics.errors import TopicError

_PARTITION: Final = r"/([0-9]{1,9}):([0-9]{1,18})-([0-9]{1,18})(?:=([0-9]{1,18}))?"
_VERSION: Final = re.compile(rf"(?P<id>[\w-]+)(?:{_PARTITION})+(?:/skipped=(?P<skipped>[0-9]+))?")


@dataclass(frozen=True, slots=True, kw_only=True)
class TopicVersion:
    """Its text is `ID/0:0-120=118/1:40-90=50`: the topic id, then `PARTITION:FIRST-END=RECORDS`."""

    topic_id: str
    ranges: Mapping[int, tuple[int, int]]
    """Each partition's first offset, and the offset after its last. No range is empty."""
    counts: Mapping[int, int] = field(default_factory=dict)
    """The committed records in each range, once they were read. Compaction lowers the number."""
    skipped: int = 0
    """How many of those records could not be decoded."""

    @classmethod
    def parse(cls, text: str) -> Self:
        """Parse the result of `format`.

        Raises:
            TopicError: The text has another form.
        """
        found, parts = _VERSION.fullmatch(text), re.findall(_PARTITION, text)
        ranges = {int(number): (int(first), int(end)) for number, first, end, _ in parts}
        if not found or len(ranges) < len(parts) or any(a >= b for a, b in ranges.values()):
            raise TopicError(
                f"{text!r} is not a version of a topic. Copy `version` from a model card, or "
                "select records with `offsets`, `since` and `until`",
                code="UnknownTableVersion",
            )
        counts = {int(number): int(count) for number, _, _, count in parts if count}
        skipped = int(found["skipped"] or 0)
        return cls(topic_id=found["id"], ranges=ranges, counts=counts, skipped=skipped)

    def format(self) -> str:
        """Return the text."""
        parts = [
            f"{number}:{first}-{end}" + (f"={self.counts[number]}" if number in self.counts else "")
            for number, (first, end) in sorted(self.ranges.items())
        ]
        return "/".join([self.topic_id, *parts, *[f"skipped={self.skipped}"] * bool(self.skipped)])

    def require_available(
        self, topic: str, topic_id: str, kept: Mapping[int, tuple[int, int]]
    ) -> None:
        """Check the version against a topic's present id and offsets.

        Raises:
            TopicError: The topic was recreated, or lacks some of the offsets.
        """
        if topic_id != self.topic_id:
            raise TopicError(
                f"{topic} has the id {topic_id}, not {self.topic_id}: it was deleted and created "
                "again, or this is another cluster. The recorded offsets do not apply to it",
                code="TopicRecreated",
            )
        for number, (first, end) in self.ranges.items():
            if number not in kept:
                message = f"{topic} has no partition {number}. Its last is {max(kept)}"
                raise TopicError(message, code="UnknownOffsets")
            if first < kept[number][0]:
                raise TopicError(
                    f"{topic}, partition {number}: offsets {first} to {kept[number][0] - 1} were "
                    "removed, usually by retention. Read later records, or keep them longer with "
                    "the topic's `retention.ms`",
                    code="OffsetsRemoved",
                )
            if end > kept[number][1]:
                raise TopicError(
                    f"{topic}, partition {number}: the range ends at offset {end}, but the "
                    f"committed records end at {kept[number][1]}. Read a shorter range",
                    code="UnknownOffsets",
                )
