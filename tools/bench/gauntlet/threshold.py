"""The threshold rules in the documentation of Flagger and Argo Rollouts: modelled, not run.

Flagger requires 99% of responses without a 5xx status, and a p99 of at most 500 ms
(https://docs.flagger.app/usage/metrics). Argo Rollouts requires 95% without a 5xx status
(docs/features/analysis.md in argoproj/argo-rollouts). Both allow a few failed checks. The faults
here persist, so a candidate that fails one check fails the later ones too.
"""

from collections.abc import Mapping, Sequence
from typing import Final

import numpy as np

FLAGGER_SUCCESS, FLAGGER_P99_MS, ARGO_SUCCESS = 0.99, 500, 0.95
REQUESTS: Final = 300


def summarize(responses: Sequence[tuple[int, float]]) -> dict[str, float]:
    """Return the metrics of responses, each given as its status and its duration in seconds."""
    statuses, seconds = np.array(responses).T
    return {
        "success": float(np.mean(statuses < 500)),
        "answered": float(np.mean(statuses == 200)),
        "p99_ms": round(1000 * float(np.quantile(seconds, 0.99)), 1),
    }


def passes_flagger(metrics: Mapping[str, float]) -> bool:
    """Return whether Flagger's rule would promote the candidate."""
    return metrics["success"] >= FLAGGER_SUCCESS and metrics["p99_ms"] <= FLAGGER_P99_MS


def passes_argo(metrics: Mapping[str, float]) -> bool:
    """Return whether the rule of Argo Rollouts would promote the candidate."""
    return metrics["success"] >= ARGO_SUCCESS
