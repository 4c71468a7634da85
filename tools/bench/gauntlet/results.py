"""The result of a trial, and the file in which the results of a run are saved."""

import json
from collections.abc import Iterable
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Final

from candidates import Truth

PROMOTED, ROLLED_BACK, HELD, UNDECIDED = "promoted", "rolled back", "held", "undecided"
REFUSED: Final = "refused in training"
_EXPECTED_CHECKS: Final = {
    Truth.WORSE: {"quality", "segment"},
    Truth.WORSE_LATER: {"quality"},
    Truth.WORSE_IN_SEGMENT: {"segment"},
    Truth.INCOMPATIBLE: {"compatibility", "rejections"},
    Truth.SLOW: {"latency"},
    Truth.FAILING: {"errors"},
}


@dataclass(slots=True, kw_only=True)
class Result:
    """How a candidate ended. The counts include up to a few seconds after the verdict."""

    kind: str
    dataset: str
    truth: str
    outcome: str = UNDECIDED
    gate: str = ""
    """The name of the gate that stopped the candidate, or `compatibility`."""
    check: str = ""
    """Quality, segment, compatibility, rejections, latency, errors or overload."""
    cause: str = ""
    requests: int = 0
    failed_requests: int = 0
    labels: int = 0
    shadow_labels: int = 0
    """The labels that were submitted before any user got a prediction from the candidate."""
    peak_weight: int = 0
    seconds: int = 0
    skipped_waits: int = 0
    discarded: list[str] = field(default_factory=list)
    """The causes of earlier attempts, in which a candidate without a delay lost on latency."""
    losses: dict[str, float] = field(default_factory=dict)
    truth_mismatch: str = ""
    """How the losses on the live rows contradict `truth`, if they do."""
    responses: dict[str, float] = field(default_factory=dict)
    """What a threshold rule sees of the candidate: see `threshold.summarize`."""

    @property
    def name(self) -> str:
        """The name of the candidate."""
        return f"{self.dataset}-{self.kind}"

    @property
    def is_bad(self) -> bool:
        """Whether the candidate should be stopped."""
        return Truth(self.truth).is_bad

    @property
    def is_latency_noise(self) -> bool:
        """Whether a candidate without a delay was rolled back on latency."""
        return self.check == "latency" and self.truth != Truth.SLOW

    @property
    def is_final(self) -> bool:
        """Whether a resumed run keeps this result."""
        return self.outcome != UNDECIDED and not self.is_latency_noise

    @property
    def has_other_cause(self) -> bool:
        """Whether the candidate was stopped for something other than its fault."""
        expected = _EXPECTED_CHECKS.get(Truth(self.truth), set())
        return self.outcome in {ROLLED_BACK, HELD, REFUSED} and self.check not in expected


def read_results(file: Path) -> dict[str, Result]:
    """Return the saved results by the name of the candidate."""
    results = (Result(**row) for row in json.loads(file.read_text())["rows"])
    return {one.name: one for one in results}


def write_results(file: Path, seed: int, results: Iterable[Result]) -> None:
    """Replace the file atomically."""
    record = {"name": "gauntlet", "seed": seed, "rows": [asdict(one) for one in results]}
    draft = file.with_suffix(".tmp")
    draft.write_text(json.dumps(record, indent=2) + "\n")
    draft.replace(file)
