"""Estimates how many samples a Safe verdict needs, if later ones resemble those so far."""

from math import ceil, log
from typing import Final

import numpy as np

from sluice_judge.burst_proof import log_burst_proof
from sluice_judge.e_values import FloatArray
from sluice_judge.evidence import Evidence
from sluice_judge.hypothesis import GateHypotheses
from sluice_judge.registry import choose_test
from sluice_judge.sequential_test import MixtureTest

_COUNTS: Final[FloatArray] = np.geomspace(1, 1e9, 512)
"""The sample sizes that are tried. They are 4% apart."""
_MIN_PROGRESS: Final = 0.2
"""With a smaller part of the required log evidence, its growth rate is mostly noise."""


def estimate_safe_samples(test: GateHypotheses, evidence: Evidence) -> int | None:
    """Return the `safe_samples` at which the overall test is Safe, or None if that is unknown."""
    if not (samples := evidence.safe_samples):
        return None
    chosen: object = None if evidence.paired else choose_test(test)
    if isinstance(chosen, MixtureTest) and any(evidence.safe):
        # The log wealth of each alternative is a sum over the samples.
        logs = chosen.log_safe(np.outer(_COUNTS / samples, evidence.safe))
        needed = _find_first_proof(test, logs)
    else:
        progress = log(max(evidence.e_safe, 1)) / -log(test.alpha_safe)
        needed = ceil(samples / progress) if progress >= _MIN_PROGRESS else None
    return needed and max(needed, test.min_samples)


def estimate_burst_samples(test: GateHypotheses, evidence: Evidence) -> int | None:
    """Return the candidate's requests in the attempt that rule out bursts, or None if unknown."""
    stable, candidate = evidence.stable, evidence.candidate
    if test.max_burst <= 1:
        return 0
    if not candidate.total:
        return None
    counts = stable.total, stable.bad, candidate.total, candidate.bad
    logs = log_burst_proof(test, np.outer(_COUNTS / candidate.total, counts))
    return _find_first_proof(test, logs)


def _find_first_proof(test: GateHypotheses, logs: FloatArray) -> int | None:
    proven = _COUNTS[logs >= -log(test.alpha_safe)]
    return ceil(proven[0]) if proven.size else None
