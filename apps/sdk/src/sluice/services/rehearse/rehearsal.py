"""Sets up the simulations of a rehearsal, runs them, and builds the report."""

import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing
from dataclasses import dataclass, field
from datetime import timedelta
from itertools import count
from math import inf
from pathlib import Path
from typing import Final

from sluice_base.text import Option, Text
from sluice_core.api.metric import (
    FLAG_METRICS,
    REGRESSION_METRICS,
    SCORE_METRICS,
    WEIGHTED_METRICS,
    Metric,
)
from sluice_core.api.v1alpha1 import ModelDeployment, Spec
from sluice_core.errors import SpecError
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.population import (
    PRECISION,
    PREVALENCE,
)
from sluice_operator.simulation.profile import Profile
from sluice_operator.simulation.tallies import GROWTH
from sluice_operator.simulation.time_to_verdict import check_feasibility, uses_tally
from sluice_operator.simulation.trial import Trial, Users, choose_poll_interval

from sluice.services.installation.target import Target
from sluice.services.messages.durations import format_seconds, parse_label_delay
from sluice.services.messages.notices import inform
from sluice.services.rehearse.candidate import parse_candidates
from sluice.services.rehearse.choices import (
    DEFAULT_CANDIDATES,
    DETECTION_CANDIDATES,
    REGRESSION_CANDIDATES,
    SCORE_CANDIDATES,
)
from sluice.services.rehearse.parallel import TrialPlan, run_trials
from sluice.services.rehearse.policy import Policy
from sluice.services.rehearse.prometheus_baseline import BaselineTraffic, measure_baseline
from sluice.services.rehearse.report import (
    RehearsalReport,
    TrialStatistics,
    build_advice,
    needs_more_runs,
)

LOG_LINES: Final = 10
"""The maximum number of progress lines in a log."""
ROUNDS: Final = (20, 40, 60, 100, 200)
"""By default, the numbers of rollouts after which a candidate stops if its result is clear."""
MAX_RATE: Final = 10**9
"""The highest request rate. At much higher rates, the simulated counts overflow."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RehearseOptions:
    """The assumptions and the size of a rehearsal."""

    rate: float
    error_rate: float
    slow_rate: float
    accuracy: float
    disagreement: float
    label_delay: str | timedelta
    profile: Profile
    prometheus: str
    revision: str
    candidates: tuple[str, ...]
    runs: int | None
    """The rollouts per candidate, or None for as many of `ROUNDS` as each needs."""
    seed: int
    jobs: int
    """The number of processes, or 0 for one per core."""
    keep: Path | None
    mean_error: float
    prevalence: float
    recall: float
    auc: float
    target: Target = field(default_factory=Target)
    typed: frozenset[str] = frozenset()
    """The options that the user specified. They take precedence over a cluster's traffic."""

    def build_users(self, deployment: ModelDeployment) -> Users:
        """Build the simulated traffic and the behaviour of stable.

        Raises:
            SpecError: An option is out of range, or Prometheus has no data.
        """
        rate, errors, slow = self.rate, self.error_rate, self.slow_rate
        if found := self._measure(deployment):
            kept = () if self.prometheus else self.typed
            rate = found.per_second
            errors = errors if "error_rate" in kept else found.error_rate
            slow = slow if "slow_rate" in kept or found.slow is None else found.slow
            span = format_seconds(found.span.total_seconds())
            inform(
                f"{found.revision}: {rate:.3g} requests/s, {found.error_rate:.3%} failed, over the"
                f" last {span}"
            )
        shares = {"--error-rate": errors, "--slow-rate": slow, "--accuracy": self.accuracy}
        for option, share in (shares | {"--disagreement": self.disagreement}).items():
            if not 0 <= share <= 1:
                raise SpecError(
                    Text("{} {:g}: must be between 0 and 1", Option(option), share),
                    code="OutOfRange",
                )
        if rate > MAX_RATE:
            raise SpecError(
                Text("{--rate} {:g}: must be at most {:,} requests per second", rate, MAX_RATE),
                code="OutOfRange",
            )
        if not rate > 0:  # also rejects NaN
            raise SpecError(
                Text("{--rate} {:g}: must be more than 0 requests per second", rate),
                code="OutOfRange",
            )
        if not 0 < self.mean_error < inf:
            raise SpecError(
                Text(
                    "{--mean-error} {:g}: must be a finite number greater than 0", self.mean_error
                ),
                code="OutOfRange",
            )
        self._check_classifier()
        stable = Behaviour(
            error_rate=errors,
            slow=slow,
            wrong=1 - self.accuracy,
            worse=self.disagreement / 2,
            better=self.disagreement / 2,
            mean_error=self.mean_error,
            prevalence=self.prevalence,
            recall=self.recall,
            auc=self.auc,
        )
        return Users(
            traffic=Traffic(per_second=rate, label_delay=parse_label_delay(self.label_delay)),
            stable=stable,
            profile=self.profile,
        )

    def _check_classifier(self) -> None:
        given = (("--prevalence", self.prevalence, 0), ("--recall", self.recall, 0))
        for option, value, lowest in (*given, ("--auc", self.auc, 0.5)):
            if not lowest < value < 1:
                raise SpecError(
                    Text("{} {:g}: must be above {} and below 1", Option(option), value, lowest),
                    code="OutOfRange",
                )

    def _measure(self, deployment: ModelDeployment) -> BaselineTraffic | None:
        if self.target.traits.runs_pods and (self.prometheus or "rate" not in self.typed):
            # slow to import
            from sluice.services.rehearse.cluster_baseline import measure_in_cluster  # noqa: PLC0415

            return measure_in_cluster(self.target, self.prometheus, deployment, self.revision)
        if self.prometheus:
            return measure_baseline(self.prometheus, deployment, self.revision)
        return None


class Rehearsal:
    """The simulated rollouts of one policy.

    Raises:
        SpecError: An option is invalid, or Prometheus has no data.
    """

    def __init__(self, policy: Policy, options: RehearseOptions) -> None:
        self._policy, spec = policy, policy.spec
        self._users = users = options.build_users(policy.deployment)
        candidates = parse_candidates(options.candidates or _choose_candidates(spec), users.stable)
        self._samples = [TrialStatistics(candidate=one) for one in candidates]
        self._rounds = (options.runs,) if options.runs else ROUNDS
        poll = choose_poll_interval(spec)
        self._plan = TrialPlan(
            trials=[
                Trial(spec=spec, users=users, candidate=one.behaviour, poll=poll)
                for one in candidates
            ],
            seed=options.seed,
            jobs=options.jobs or os.cpu_count() or 1,
            keep=options.keep,
        )

    def run(
        self, show_count: Callable[[str, int], AbstractContextManager[Callable[[], None]]]
    ) -> None:
        """Simulate the rollouts. Each round counts its progress with `show_count`."""
        for end in self._rounds:
            runs = {
                number: range(sample.runs, end)
                for number, sample in enumerate(self._samples)
                if needs_more_runs(sample)
            }
            if not runs:
                return
            activity = "rehearsing" if end == self._rounds[0] else "narrowing the intervals"
            with (
                show_count(activity, sum(map(len, runs.values()))) as advance,
                closing(run_trials(self._plan, runs)) as results,
            ):
                for number, _, ending in results:
                    self._samples[number].endings.append(ending)
                    advance()

    def build_report(self) -> RehearsalReport:
        """Report on the rollouts that have finished. After an interrupt, there are fewer."""
        found = list(check_feasibility(self._policy.spec, self._users))
        return RehearsalReport(
            name=self._policy.deployment.metadata.name,
            setting=_format_assumptions(self._users, self._plan, self._samples),
            policy=self._policy.text,
            samples=self._samples,
            prospects=found,
            advices=list(build_advice(found, self._samples, self._users)),
        )


def _choose_candidates(spec: Spec) -> tuple[str, ...]:
    """Return candidates that are worse in the ways that the policy measures."""
    metrics = {gate.metric for gate in spec.gates}
    kinds = (
        ({Metric.ACCURACY}, DEFAULT_CANDIDATES),
        (REGRESSION_METRICS, REGRESSION_CANDIDATES),
        (FLAG_METRICS, DETECTION_CANDIDATES),
        (SCORE_METRICS, SCORE_CANDIDATES),
    )
    names = (name for measured, usual in kinds if metrics & measured for name in usual)
    return tuple(dict.fromkeys(names)) or DEFAULT_CANDIDATES


_ASSUMPTIONS = (
    ({Metric.PINBALL_LOSS}, "PinballLoss is simulated at the median."),
    ({Metric.TOP_PRECISION}, f"TopPrecision is simulated at a capacity of {PREVALENCE:.0%}."),
    (WEIGHTED_METRICS, "Weighted gates stay undecided, because weights are not simulated."),
)


def _list_approximations(spec: Spec, stable: Behaviour) -> Iterator[str]:
    metrics = {gate.metric for gate in spec.gates}
    positives = f"{100 * stable.prevalence:.4g}% positives"
    yield from (text for kinds, text in _ASSUMPTIONS if metrics & kinds)
    if any(gate.by for gate in spec.gates):
        yield "Segments (`by`) are not simulated, and may need more labels."
    if metrics & FLAG_METRICS:
        yield (
            f"Detection and Cost assume {positives}, {stable.recall:.0%} recall and"
            f" {PRECISION:.0%} precision, and react only to recall= candidates."
        )
    if metrics & SCORE_METRICS:
        yield (
            f"Gates on probabilities assume {positives} and calibrated models with a ROC AUC of"
            f" {stable.auc:g}, and react only to auc= candidates."
        )
    if Metric.CLASS_RECALL in metrics:
        yield "ClassRecall assumes two equally large classes; rare classes need more labels."
    if Metric.PREDICTED_TOTAL in metrics:
        yield "No candidate moves the predicted total."
    if names := ", ".join(gate.name for gate in spec.gates if uses_tally(gate)):
        yield (
            f"The labels for {names} are complete, and are checked whenever they have grown by"
            f" {GROWTH - 1:.0%}."
        )
    if any(step.mirror for step in spec.strategy.plan):
        yield "The built-in guardrails that depend on the model's objective are not simulated."


def log_count(activity: str, total: int) -> Callable[[], None]:
    """Return a function to call after each finished item. It reports the progress a few times."""
    numbers = count(1)

    def log() -> None:
        done = next(numbers)
        if done * LOG_LINES // total > (done - 1) * LOG_LINES // total:
            inform(f"{activity} {done}/{total}")

    return log


def _format_assumptions(users: Users, plan: TrialPlan, samples: Sequence[TrialStatistics]) -> str:
    stable, traffic = users.stable, users.traffic
    interval = format_seconds(plan.trials[0].poll.total_seconds())
    runs = {sample.runs for sample in samples}
    note = "".join(f" {one}" for one in _list_approximations(plan.trials[0].spec, stable))
    if plan.trials[0].spec.strategy.backtest:
        note += " The backtest is skipped, so the shadow waits for new labels."
    count = f"{min(runs)} to {max(runs)}" if len(runs) > 1 else f"{max(runs)}"
    return (
        f"Simulated {count} rollout{'' if runs == {1} else 's'} per candidate, with gates checked"
        f" every {interval}. Traffic: {traffic.per_second:.3g} requests/s ({users.profile.value})."
        f" Stable: {100 * stable.error_rate:.4g}% errors, {100 * stable.slow:.4g}% slow responses,"
        f" {100 * stable.wrong:.4g}% incorrect predictions. Labels arrive after"
        f" {format_seconds(traffic.label_delay.total_seconds())}. Seed {plan.seed}.{note}"
    )
