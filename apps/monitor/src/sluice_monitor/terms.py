"""The words for a model's baseline, which is a package, a sample or the first logs."""

from dataclasses import dataclass
from typing import Final

from sluice_core.api.server import Server


@dataclass(frozen=True, slots=True, kw_only=True)
class Terms:
    """The parts of findings that depend on the baseline. The defaults are for a model package."""

    baseline: str = "the model package"
    baseline_rows: str = "hold-out rows"
    in_training: str = "in training"
    on_holdout: str = "on the hold-out"
    rows_needed: str = "rows are needed"
    are_rejected: str = "are rejected as invalid"
    were_rejected: str = "were rejected for violating the model's input schema"
    cycle_advice: str = (
        "set `time` in sluice.yaml and retrain, so that the package records its usual variation"
    )
    cannot_reach: str = "the model servers cannot reach"


PACKAGE: Final = Terms()
_SAMPLE: Final = Terms(
    baseline="the sample",
    baseline_rows="sample rows",
    in_training="in the sample",
    on_holdout="in the sample",
    are_rejected="do not match model.sample",
    were_rejected="do not match model.sample",
    cycle_advice="extend monitor.warmUp, or add the input to monitor.ignoreColumns",
)
_LOGS: Final = Terms(
    baseline="the first logs",
    baseline_rows="baseline rows",
    on_holdout="in the first logs",
    rows_needed="rows are needed after those of the baseline",
    cannot_reach="the application's logs do not reach",
)


def choose_terms(server: Server | None) -> Terms:
    """Return the terms for a revision, given its server if it is the user's own."""
    if server is None:
        return PACKAGE
    return _SAMPLE if server.is_relayed else _LOGS
