"""Sets up the simulations of a rehearsal, runs them, and builds the report."""

import os
from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from datetime import timedelta
from itertools import count
from math import inf
from pathlib import Path
from typing import Final

from sluice_core.api.metric import Metric
from sluice_core.api.scalars import parse_duration
from sluice_core.api.v1alpha1 import ModelDeployment
from sluice_core.errors import SpecError
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.profile import Profile
from sluice_operator.simulation.time_to_verdict import check_feasibility
from sluice_operator.simulation.trial import Trial, Users, choose_poll_interval

from sluice.services.durations import format_seconds
from sluice.services.notices import inform
from sluice.services.rehearse.advice import build_advice
from sluice.services.rehearse.candidate import parse_candidates
from sluice.services.rehearse.choices import DEFAULT_CANDIDATES, REGRESSION_CANDIDATES
from sluice.services.rehearse.parallel import TrialPlan, run_trials
from sluice.services.rehearse.policy import Policy
from sluice.services.rehearse.prometheus_baseline import BaselineTraffic, measure_baseline
from sluice.services.rehearse.report import RehearsalReport
from sluice.services.rehearse.statistics import TrialStatistics
from sluice.services.target import Target

LOG_LINES: Final = 10
"""The maximum number of progress lines in a log."""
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
    runs: int
    seed: int
    jobs: int
    """The number of processes, or 0 for one per core."""
    keep: Path | None
    mean_error: float = 1.0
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
                raise SpecError(f"{option} {share:g}: must be between 0 and 1", code="OutOfRange")
        if rate > MAX_RATE:
            raise SpecError(
                f"--rate {rate:g}: must be at most {MAX_RATE:,} requests per second",
                code="OutOfRange",
            )
        if not rate > 0:  # also rejects NaN
            raise SpecError(
                f"--rate {rate:g}: must be more than 0 requests per second", code="OutOfRange"
            )
        if not 0 < self.mean_error < inf:
            raise SpecError(
                f"--mean-error {self.mean_error:g}: must be a finite number greater than 0",
                code="OutOfRange",
            )
        stable = Behaviour(
            error_rate=errors,
            slow=slow,
            wrong=1 - self.accuracy,
            worse=self.disagreement / 2,
            better=self.disagreement / 2,
            mean_error=self.mean_error,
        )
        return Users(
            traffic=Traffic(per_second=rate, label_delay=_parse_delay(self.label_delay)),
            stable=stable,
            profile=self.profile,
        )

    def _measure(self, deployment: ModelDeployment) -> BaselineTraffic | None:
        if self.target.is_cluster and (self.prometheus or "rate" not in self.typed):
            # slow to import
            from sluice.services.rehearse.cluster_baseline import measure_in_cluster  # noqa: PLC0415

            return measure_in_cluster(self.target, self.prometheus, deployment, self.revision)
        if self.prometheus:
            return measure_baseline(self.prometheus, deployment, self.revision)
        return None


def _parse_delay(delay: str | timedelta) -> timedelta:
    if isinstance(delay, timedelta):
        if delay < timedelta(0):
            raise SpecError("--label-delay must not be negative", code="InvalidDuration")
        return delay
    try:
        return parse_duration(delay)
    except ValueError as error:
        raise SpecError(f"--label-delay {delay}: {error}", code="InvalidDuration") from error


class Rehearsal:
    """The simulated rollouts of one policy.

    Raises:
        SpecError: An option is invalid, or Prometheus has no data.
    """

    def __init__(self, policy: Policy, options: RehearseOptions) -> None:
        self._policy, spec = policy, policy.spec
        self._users = users = options.build_users(policy.deployment)
        is_regression = any(gate.metric is Metric.MEAN_ABSOLUTE_ERROR for gate in spec.gates)
        usual = REGRESSION_CANDIDATES if is_regression else DEFAULT_CANDIDATES
        candidates = parse_candidates(options.candidates or usual, users.stable)
        self._samples = [TrialStatistics(candidate=one) for one in candidates]
        poll = choose_poll_interval(spec)
        self._plan = TrialPlan(
            trials=[
                Trial(spec=spec, users=users, candidate=one.behaviour, poll=poll)
                for one in candidates
            ],
            runs=options.runs,
            seed=options.seed,
            jobs=options.jobs or os.cpu_count() or 1,
            keep=options.keep,
        )

    @property
    def total(self) -> int:
        """The number of rollouts to simulate."""
        return self._plan.runs * len(self._samples)

    def run(self, advance: Callable[[], None]) -> None:
        """Simulate all rollouts, and call `advance` after each."""
        with closing(run_trials(self._plan)) as results:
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
    has_segments = any(gate.by for gate in plan.trials[0].spec.gates)
    note = " Segments (`by`) are not simulated, and may need more labels." if has_segments else ""
    count = f"{min(runs)} to {max(runs)}" if len(runs) > 1 else f"{max(runs)}"
    return (
        f"Simulated {count} rollout{'' if runs == {1} else 's'} per candidate, with gates checked"
        f" every {interval}. Traffic: {traffic.per_second:.3g} requests/s ({users.profile.value})."
        f" Stable: {100 * stable.error_rate:.4g}% errors, {100 * stable.slow:.4g}% slow responses,"
        f" {100 * stable.wrong:.4g}% incorrect predictions. Labels arrive after"
        f" {format_seconds(traffic.label_delay.total_seconds())}. Seed {plan.seed}.{note}"
    )
