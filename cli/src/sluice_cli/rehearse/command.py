"""`sluice rehearse`: run the simulations and print the report."""

from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from math import inf
from pathlib import Path
from typing import Any

import typer
from sluice.services.durations import format_seconds
from sluice.services.rehearse.advice import build_advice
from sluice.services.rehearse.candidate import parse_candidates
from sluice.services.rehearse.default_candidates import DEFAULT_CANDIDATES, REGRESSION_CANDIDATES
from sluice.services.rehearse.parallel import TrialPlan, run_trials
from sluice.services.rehearse.prometheus_baseline import BaselineTraffic, measure_baseline
from sluice.services.rehearse.statistics import TrialStatistics
from sluice.services.target import Target
from sluice_core.api.gate_templates import Templates, resolve_spec
from sluice_core.api.load import load, load_documents
from sluice_core.api.metric import Metric
from sluice_core.api.scalars import parse_duration
from sluice_core.api.v1alpha1 import ModelDeployment, Spec
from sluice_core.errors import SpecError
from sluice_operator.simulation.behaviour import Behaviour, Traffic
from sluice_operator.simulation.profile import Profile
from sluice_operator.simulation.time_to_verdict import StepFeasibility, check_feasibility
from sluice_operator.simulation.trial import Trial, Users, choose_poll_interval

from sluice_cli.commands.options import Output
from sluice_cli.output import console, err_console, print_json
from sluice_cli.rehearse.progress import show_count
from sluice_cli.rehearse.report import RehearsalReport, write_report
from sluice_cli.rehearse.table import print_table

INTERRUPTED_EXIT_CODE = 130


@dataclass(frozen=True, slots=True, kw_only=True)
class RehearseOptions:
    """The options of `sluice rehearse`."""

    file: Path
    rate: float
    error_rate: float
    slow_rate: float
    accuracy: float
    disagreement: float
    label_delay: str
    profile: Profile
    prometheus: str
    revision: str
    candidates: tuple[str, ...]
    runs: int
    seed: int
    jobs: int
    keep: Path | None
    mean_error: float = 1.0
    target: Target = field(default_factory=Target)
    typed: frozenset[str] = frozenset()
    """The options on the command line. They take precedence over a cluster's traffic."""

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
            err_console.print(
                f"{found.revision}: {rate:.3g} requests/s, {found.error_rate:.3%} failed, over the"
                f" last {span}"
            )
        shares = {"--error-rate": errors, "--slow-rate": slow, "--accuracy": self.accuracy}
        for option, share in (shares | {"--disagreement": self.disagreement}).items():
            if not 0 <= share <= 1:
                raise SpecError(f"{option} {share:g}: must be between 0 and 1", code="OutOfRange")
        if rate <= 0:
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


def _resolve_spec(target: Target, spec: Spec, templates: Templates) -> Spec:
    if not target.is_cluster:
        return resolve_spec(spec, templates)
    from sluice.services.cluster.objects import ClusterObjects  # noqa: PLC0415 - slow to import

    return ClusterObjects(target).in_force(spec, templates)


def _parse_delay(text: str) -> Any:
    try:
        return parse_duration(text)
    except ValueError as error:
        raise SpecError(f"--label-delay {text}: {error}", code="InvalidDuration") from error


def run_rehearsal(options: RehearseOptions, html: Path | None, output: Output) -> None:
    """Run the rehearsal and print its report."""
    documents = load_documents(options.file)
    deployment = load(options.file)
    spec = _resolve_spec(options.target, deployment.spec, documents.gates)
    users = options.build_users(deployment)
    is_regression = any(gate.metric is Metric.MEAN_ABSOLUTE_ERROR for gate in spec.gates)
    names = options.candidates or (REGRESSION_CANDIDATES if is_regression else DEFAULT_CANDIDATES)
    samples = [TrialStatistics(candidate=one) for one in parse_candidates(names, users.stable)]
    poll = choose_poll_interval(spec)
    trials = [
        Trial(spec=spec, users=users, candidate=sample.candidate.behaviour, poll=poll)
        for sample in samples
    ]
    plan = TrialPlan(
        trials=trials, runs=options.runs, seed=options.seed, jobs=options.jobs, keep=options.keep
    )
    finished = _run_trials(samples, plan)
    found = list(check_feasibility(spec, users))
    report = RehearsalReport(
        name=deployment.metadata.name,
        setting=_format_assumptions(users, plan, samples),
        policy=options.file.read_text(encoding="utf-8"),
        samples=samples,
        prospects=found,
        advices=list(build_advice(found, samples, users)),
    )
    _print_report(report, html, output)
    if not finished:
        raise typer.Exit(INTERRUPTED_EXIT_CODE)


def _run_trials(samples: Sequence[TrialStatistics], plan: TrialPlan) -> bool:
    """Run all rollouts, and return whether they finished without an interrupt."""
    with show_count("rehearsing", plan.runs * len(samples)) as advance:
        try:
            for number, _, ending in run_trials(plan):
                samples[number].endings.append(ending)
                advance()
        except KeyboardInterrupt:
            err_console.print("interrupted; showing the results so far")
            return False
    return True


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


def _print_report(report: RehearsalReport, html: Path | None, output: Output) -> None:
    if html is not None:
        write_report(html, report)
        err_console.print(f"wrote {html}")
    if output is Output.JSON:
        print_json(
            {
                "name": report.name,
                "setting": report.setting,
                "candidates": [sample.to_dict() for sample in report.samples],
                "proofs": [_prospect_to_dict(one) for one in report.prospects],
                "advice": [sentence for _, sentence in report.advices],
            }
        )
    else:
        console.print(report.setting, soft_wrap=True)
        print_table(report.samples, report.advices, console)


def _prospect_to_dict(one: StepFeasibility) -> dict[str, Any]:
    def seconds(time: Any) -> float | None:
        return None if time is None else time.total_seconds()

    return {
        "step": one.step + 1,
        "gate": one.gate,
        "traffic": asdict(one.place),
        "medianSeconds": seconds(one.wait.median),
        "p90Seconds": seconds(one.wait.most),
        "allowedSeconds": seconds(one.allowed),
        "chanceInTime": one.wait.within,
        "insteadMedianSeconds": {how: seconds(wait.median) for how, wait in one.alternatives},
    }
