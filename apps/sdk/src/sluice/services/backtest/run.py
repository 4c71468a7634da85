"""Runs a backtest in this process: opens the models, scores the rows and submits them."""

from collections.abc import Callable, Iterator, Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from datetime import UTC, date, datetime, timedelta
from functools import partial
from itertools import pairwise
from pathlib import Path

from sluice_base.text import Text
from sluice_components.backtest.scored_rows import ScoredRows
from sluice_components.backtest.scoring import (
    BacktestJob,
    score_project,
    score_recorded,
    score_table,
)
from sluice_components.errors import ComponentError
from sluice_components.predict.job import ModelChoice
from sluice_components.predict.model import choose_stable, open_model
from sluice_components.predict.progress import OnRows
from sluice_components.project.load import load_project
from sluice_core.api.v1alpha1 import Spec
from sluice_core.errors import SpecError
from sluice_core.phase import Outcome
from sluice_core.types import REGISTRY_PREFIX, ModelComparison, Revision
from sluice_kube.resources import Object, namespace_of
from sluice_ledger.interface import Ledger
from sluice_operator.controller.restore import parse_status
from sluice_operator.evidence.comparison import compare_models
from sluice_operator.rollout.backtest import list_backtest_gates
from sluice_operator.rollout.model_interface import ModelInterface
from sluice_operator.rollout.status import Status
from sluice_package.errors import PackageError
from sluice_package.history import read_history
from sluice_package.interface import describe_interface
from sluice_package.objective import read_objective
from sluice_package.package import ModelPackage
from sluice_package.segments import read_segments

from sluice.services.backtest.judging import Trial, count_labels, submit
from sluice.services.backtest.refit_check import (
    NewRows,
    check_refit,
    compare_new_rows,
    find_main_revision,
    read_served,
)
from sluice.services.backtest.result import BacktestResult
from sluice.services.project import parse_source


@dataclass(frozen=True, slots=True, kw_only=True)
class BacktestOptions:
    """Which rows to test. `sluice rollout backtest --help` describes the fields."""

    table: str = ""
    query: str = ""
    keys: Mapping[str, str] = field(default_factory=dict)
    """Format options of the table, as on the command line."""
    label: str = ""
    time: str = ""
    group: str = ""
    since: datetime | None = None
    recorded: bool = False
    assume_unseen: bool = False
    base: str = ""
    project: Path | None = None
    """The project whose source is used if there is no table."""
    title: str = ""
    """What to call a temporary table."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Place:
    """A deployment, and the services of its installation."""

    body: Object
    spec: Spec
    """With the gates of its templates and its defaults."""
    registry: str
    ledger: Ledger
    actor: str
    now: datetime = field(default_factory=lambda: datetime.now(UTC))


def run_backtest(
    place: Place, model: ModelChoice, options: BacktestOptions, on_rows: OnRows, registry: str = ""
) -> BacktestResult:
    """Backtest a model, which is in `registry` if that is not the deployment's.

    Raises:
        ComponentError: A model or the rows cannot be read.
        LedgerError: The result cannot be stored.
        SpecError: There are no rows, or the gates cannot compare the models.
    """
    with ExitStack() as stack:
        served = choose_stable(place.body)
        old, stable = stack.enter_context(open_model(served, place.registry))
        new, candidate = stack.enter_context(open_model(model, registry or place.registry))
        trial = Trial(
            spec=place.spec,
            status=parse_status(place.body),
            stable=Revision(name="stable", uri=old.uri, digest=old.digest),
            candidate=Revision(name="candidate", uri=new.uri, digest=new.digest),
            now=place.now,
            is_governed="governance" in place.body["status"],
            namespace=namespace_of(place.body),
        ).complete(_compare(place.spec, stable, candidate))
        _check_trial(trial)
        anchor, problem = _open_anchor(trial.status.anchor, place, stack)
        options = _apply_step(options, place.spec)
        job = BacktestJob(
            stable=stable,
            candidate=candidate,
            anchor=anchor,
            now=trial.now,
            maturity=trial.maturity,
            since=options.since,
            segments=trial.segments,
            label=options.label or None,
            time=options.time or None,
            group=options.group or None,
            weight=trial.status.objective.weight if trial.status.objective else None,
            assume_unseen=options.assume_unseen,
            base=options.base or str(options.project.parent if options.project else ""),
            existed_at=_find_first_uses(trial, anchor),
            erasures=place.ledger.read_erasures(),
            on_rows=lambda count: on_rows("scoring", count, None),
        )
        rows = _score_largest(list(_list_sources(job, options, place, trial.status.deployment)))
        if place.spec.retraining and options.project and (history := read_history(candidate)):
            score = partial(_score_new_rows, job, options.project, place, trial.status)
            check = check_refit(read_history(stable), history, score, trial.maturity)
            trial = replace(trial, refit=check)
    rows = replace(
        rows, source=options.title or rows.source, anchor_problem=problem or rows.anchor_problem
    )
    return submit(place.ledger, trial, rows, place.actor)


def build_interface(package: ModelPackage) -> ModelInterface:
    """Return what the server of a package reports to the operator."""
    plain = describe_interface(
        package.contract,
        package.profile,
        segments=read_segments(package),
        has_views=package.views is not None,
        objective=read_objective(package),
    )
    return ModelInterface.model_validate(plain | {"digest": package.digest})


def _score_new_rows(
    job: BacktestJob, project: Path, place: Place, status: Status, since: datetime, last_day: date
) -> NewRows:
    """With late labels, an earlier model has served the table's newest days, so score it too."""
    assert status.stable is not None
    name, family = status.stable.name, f"{status.stable.uri.rpartition('/')[0]}/"
    promoted = [one for one in status.history if one.outcome is Outcome.PROMOTED]
    earlier = {
        old.revision.name: old.revision
        for old, new in pairwise(promoted)
        if new.ended_at > since and old.revision.uri.startswith(family)
    }
    served = read_served(place.ledger, status.deployment, [*{name, *earlier}])
    main = find_main_revision(served[served["revision"] != name], last_day)
    with ExitStack() as stack:
        other, _ = _open_anchor(earlier.get(main), place, stack)
        if other is None or _list_inputs(other) != _list_inputs(job.stable):
            other, main = job.stable, name
        own = replace(job, stable=other, candidate=job.stable, anchor=None, since=since)
        try:
            rows = score_project(replace(own, maturity=timedelta(0)), load_project(project))
        except (ComponentError, PackageError) as error:
            return NewRows((f"the project's new rows cannot be scored ({error.code})",))
    has_served = not promoted or promoted[0].ended_at.date() < last_day
    found = compare_new_rows(rows, served, (name, main))
    return replace(found, lacks_labels=has_served and served.empty)


def _list_inputs(package: ModelPackage) -> list[str]:
    return [one.name for one in package.contract.input.columns]


def _compare(spec: Spec, stable: ModelPackage, candidate: ModelPackage) -> ModelComparison:
    interfaces = {one.digest: build_interface(one) for one in (stable, candidate)}
    return compare_models(interfaces.__getitem__, spec, stable.digest, candidate.digest)


def _check_trial(trial: Trial) -> None:
    name = trial.status.deployment
    if trial.candidate.digest == trial.stable.digest:
        raise SpecError(
            f"{name}: the model to test is the stable one",
            hint=Text("train another version, or choose one with {--model}"),
            code="NoBacktestCandidate",
        )
    if trial.status.objective is None:
        raise SpecError(
            f"{name}: the models have different tasks or class names, so no label can judge both",
            hint="compare them in a canary with an Absolute gate",
            code="ModelsNotComparable",
        )
    if not list_backtest_gates(trial.spec):
        raise SpecError(
            f"{name}: no gate compares both models on labels",
            hint="add a Paired gate, or remove strategy.ungated",
            code="NoBacktestGate",
        )


def _open_anchor(
    anchor: Revision | None, place: Place, stack: ExitStack
) -> tuple[ModelPackage | None, str]:
    if anchor is None:
        return None, ""
    try:
        choice = ModelChoice(
            uri=anchor.uri, digest=parse_status(place.body).routing.pin(anchor).digest
        )
        return stack.enter_context(open_model(choice, place.registry))[1], ""
    except (ComponentError, PackageError) as error:
        return None, str(error)


def _find_first_uses(trial: Trial, anchor: ModelPackage | None) -> dict[str, datetime]:
    """Return by digest when each model had been rolled out. A folder's content can change."""
    digests = {one.uri: one.digest for one in (trial.stable, trial.candidate)}
    digests |= {trial.status.anchor.uri: anchor.digest} if anchor and trial.status.anchor else {}
    return {
        one.revision.digest or digests[one.revision.uri]: one.ended_at
        for one in reversed(trial.status.history)
        if one.revision.uri in digests
        and (one.revision.digest or one.revision.uri.startswith(REGISTRY_PREFIX))
    }


def _apply_step(options: BacktestOptions, spec: Spec) -> BacktestOptions:
    step = spec.strategy.backtest
    if step is None:
        return options
    time, group = options.time or step.time or "", options.group or step.group or ""
    options = replace(options, time=time, group=group)
    if options.table or options.recorded or not step.source:
        return options
    query, label = options.query or step.query or "", options.label or step.label or ""
    return replace(options, table=step.source, query=query, label=label)


def _list_sources(
    job: BacktestJob, options: BacktestOptions, place: Place, name: str
) -> Iterator[Callable[[], ScoredRows]]:
    if options.table:
        given = {**options.keys, "path": options.table} | (
            {"query": options.query} if options.query else {}
        )
        path = {"path": options.table.removeprefix("sqlite:///")}
        yield partial(score_table, job, parse_source(given, Path()).model_copy(update=path))
        return
    if options.recorded or place.spec.recording:
        yield partial(score_recorded, job, place.ledger, name)
    if (file := options.project) and not options.recorded:
        yield lambda: score_project(job, load_project(file))


def _score_largest(sources: list[Callable[[], ScoredRows]]) -> ScoredRows:
    """Use the source with the most usable labels, which is a choice that no result influences."""
    found, errors = list[ScoredRows](), list[ComponentError]()
    for score in sources:
        try:
            found.append(score())
        except ComponentError as error:
            errors.append(error)
    best = max(
        found,
        key=lambda one: (bool(count_labels(one)) and not one.against_safe, count_labels(one)),
        default=None,
    )
    if errors and not (best and count_labels(best)):
        raise errors[0]
    if best is None:
        raise SpecError(
            "there are no rows for a backtest",
            hint="pass a labelled table, or set spec.recording to keep the inputs of requests",
            code="NoBacktestSource",
        )
    unused = (f"Another source was not used: {one.problem}." for one in errors)
    return replace(best, notes=(*best.notes, *unused))
