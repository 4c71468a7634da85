"""How a revision and its users behave in the simulated world."""

from dataclasses import dataclass, fields
from datetime import timedelta

from typing_extensions import override

from sluice_operator.simulation.population import AUC, PREVALENCE, RECALL

_NEWER_FIELDS = frozenset({"mean_error", "prevalence", "recall", "auc"})


@dataclass(frozen=True, slots=True, kw_only=True)
class Behaviour:
    """The behaviour of a simulated model."""

    startup: timedelta = timedelta(seconds=2)
    """The time from start to ready."""
    broken: str = ""
    """Why the model never becomes ready, or empty if it does."""
    error_rate: float = 0.005
    """Share of requests that fail."""
    slow: float = 0.005
    """Share of requests that exceed the latency threshold of any gate, or the main edge for a gate
    without a threshold."""
    worse: float = 0.025
    """Share of requests on which it is wrong and stable is right."""
    better: float = 0.025
    """Share of requests on which it is right and stable is wrong."""
    wrong: float = 0.1
    """Share of labelled predictions that are wrong."""
    coverage: float = 1.0
    """Share of predictions that get a label."""
    classes: tuple[float, ...] = (0.7, 0.2, 0.1)
    """Share of each class, or decile of the score, among its predictions."""
    differs: float = 0.02
    """Share of requests on which its prediction differs from stable's."""
    worth: tuple[tuple[float, float], ...] = ((1.0, 0.05),)
    """Event values after a prediction, each with its share of predictions. The rest have none."""
    pull: float = 1.0
    """The model's odds of receiving a request, relative to the configured odds."""
    mean_error: float = 1.0
    """The mean absolute error of a regression, in the unit of the target."""
    prevalence: float = PREVALENCE
    """Share of rows in the class of interest. Only stable's value is used."""
    recall: float = RECALL
    """Share of those rows that the model flags."""
    auc: float = AUC
    """The ROC AUC of its probabilities."""

    @override
    def __repr__(self) -> str:
        """Omit newer fields at their defaults, because this string identifies saved rehearsals."""
        known = (
            one.name
            for one in fields(self)
            if one.name not in _NEWER_FIELDS or getattr(self, one.name) != one.default
        )
        return f"Behaviour({', '.join(f'{name}={getattr(self, name)!r}' for name in known)})"


@dataclass(frozen=True, slots=True, kw_only=True)
class Incident:
    """A period in which all revisions fail more often."""

    begins: timedelta
    """The offset from the start of the simulation."""
    lasts: timedelta = timedelta(minutes=2)
    factor: float = 10.0
    """The factor by which the error rate rises."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Traffic:
    """The simulated traffic pattern."""

    per_second: float = 200.0
    """The mean request rate over a day."""
    label_delay: timedelta = timedelta(seconds=10)
    """The time from a prediction to its label."""
    daily: float = 0.0
    """The amplitude of the daily load cycle, as a fraction of the mean. Must be below 1."""
    daybreak: timedelta = timedelta(0)
    """The offset into the daily cycle at the start of the simulation. At 0 the load is rising."""
    incidents: tuple[Incident, ...] = ()
    unrest: float = 0.0
    """Random variation of the error rate of all revisions, as the standard deviation of its log."""
    unrest_lasts: timedelta = timedelta(minutes=1)
    """The correlation time of `unrest`."""
    retries: int = 0
    """How often the router retries a failed request. Every retry fails and is counted."""
    inputs: tuple[float, ...] = (0.25, 0.25, 0.25, 0.25)
    """Share of inputs in each bin of the profile. The profile itself has a quarter in each."""
