"""Validates a recipe at rolling origins, reusing those of earlier runs whose rows are unchanged.

A recipe is everything except the data that decides which model a project trains.
"""

import logging
import math
import platform
import sys
from collections.abc import Iterator, Sequence
from datetime import date, timedelta
from importlib.metadata import version
from importlib.util import find_spec
from itertools import chain, pairwise
from typing import Any, Final

import numpy as np
from sluice_core.api.metric import Metric
from sluice_judge.period_losses import MIN_PERIODS, compare_periods
from sluice_judge.policy import choose_accuracy_margin, get_default_margin
from sluice_package.history import Cause, Finding, History, Origin, read_history
from sluice_package.model_code import list_imports
from sluice_package.objective import Goal, Objective
from sluice_package.package import ModelPackage

from sluice_components.environment import (
    NEEDED_TO_PREDICT,
    OUR_SOURCE,
    digest_json,
    find_packages,
    source_digest,
)
from sluice_components.evaluation_report import FeatureSelection, unpack_report
from sluice_components.origins.choice import build_choice, list_variants
from sluice_components.origins.fits import METRIC_NAMES, Simulator, choose_metric
from sluice_components.origins.timeline import DAY, PERIOD_DAYS, Timeline
from sluice_components.parameter import unpack
from sluice_components.project.config import Project, as_parameter
from sluice_components.project.estimator import Estimator
from sluice_components.project.own_code import find_own_code, get_section
from sluice_components.registry import CHAMPION, connect, folder_of
from sluice_components.registry_address import sqlite_file
from sluice_components.registry_file import LazyClient
from sluice_components.split_plan import SplitPlan, parse_plan

Plain = dict[str, Any]
Span = tuple[date, date]

MIN_ORIGINS, MAX_NEW_ORIGINS, MAX_ORIGINS = 4, 8, 104
"""With fewer, nothing is fitted. One run adds at most the second number."""
TRIED_ORIGINS: Final = 4
"""All variants are fitted only at this many of the newest origins that a run adds."""
MAX_SPAN: Final = 4
"""The most periods that one origin predicts."""
MIN_KNOWN_DAYS, MIN_KNOWN_ROWS, MIN_CLASS_ROWS = 14, 300, 10

log = logging.getLogger(__name__)

_NOT_IN_RECIPE: Final = frozenset(
    {"name", "register", "label_delay", "slices", "protected"}
    | {"acceptance", "champion", "checks", "serving_test"}
)
"""The sections that only judge or name a model."""
_KNOWN: Final = frozenset({"sklearn", *NEEDED_TO_PREDICT, *sys.stdlib_module_names})
"""The version identifies these modules. A team can edit its own without changing the version."""

_SETTLING: Final = timedelta(days=28)
"""Late labels and corrections may change the newest rows for this long, plus the label delay."""
_AFTER_GAP: Final = 3
"""The origins that must follow a gap."""


def validate_history(
    clean: str,
    project: Project,
    plan: SplitPlan,
    objective: Objective,
    *,
    champion: History | None = None,
    latest: History | None = None,
    fitted: Plain | None = None,
) -> History:
    """Return the history of a project with a time. Passing it as `latest` gives the same again.

    Args:
        clean: The validated table.
        project: The recipe.
        plan: The plan of the step `split`.
        objective: It selects the loss.
        champion: The champion's history, with which the rows and a changed recipe are compared.
        latest: The history of the previous run.
        fitted: The metadata of the evaluated model, with the results of any search or selection.
    """
    unsupported, project = list(list_unsupported(project)), _resolve(project, fitted or {})
    timeline, parts, metric = (
        Timeline.read(clean, project, plan),
        list_parts(project),
        choose_metric(objective),
    )
    recipe, delay = digest_json(parts), project.known_after.total_seconds()
    if timeline.rows.empty:
        proof = judge_refits((), metric)
        return History(recipe=recipe, parts=parts, label_delay_seconds=delay, proof=proof)
    comparable = [
        one
        for one in (latest, champion)
        if one and (one.label_delay_seconds, one.metric) == (delay, METRIC_NAMES[metric])
    ]
    edges, kept = _find_reusable(timeline, recipe, comparable)
    cached = (
        {(one.start, one.end): one for one in kept.origins if kept.recipe == recipe} if kept else {}
    )
    origins = _measure(timeline, objective, _plan(timeline, objective, edges, kept, recipe), cached)
    is_same = bool(champion and champion.recipe == recipe)
    obstacles = list_obstacles(timeline, origins, champion, is_same=is_same)
    obstacle = next(chain(unsupported, obstacles), None)
    proofs = [judge_refits(origins[:count], metric) for count in range(len(origins) + 1)]
    change = None
    if champion and not is_same and champion in comparable:
        same_until = timeline.find_first_change(champion, with_inputs=False)
        shared = [one for one in origins if one.end <= same_until]
        change = obstacle or judge_change(shared, champion, metric)
    end = timeline.last_day + DAY
    newest = min(edges[-2:][0], end - PERIOD_DAYS * DAY)
    return History(
        recipe=recipe,
        parts=parts,
        label_delay_seconds=delay,
        metric=METRIC_NAMES[metric],
        proof=obstacle or proofs[-1],
        against_champion=change,
        champion_recipe=champion.recipe if champion else "",
        choice=build_choice(list_variants(project), origins, proofs, timeline.spacing),
        known_rows=timeline.count(timeline.start, end),
        last_day=timeline.last_day,
        newest=timeline.summarize(newest, end, has_classes=objective.goal is not Goal.AMOUNT),
        origins=tuple(origins),
        periods=tuple(timeline.describe_period(*one) for one in pairwise(edges)),
    )


def validate_plain(
    clean: str, project: Plain, split: Plain, tracking_uri: str, fitted: Plain, objective: Objective
) -> History:
    """Run `validate_history` with plain pipeline arguments and the registered histories."""
    wanted = Project.model_validate(unpack(project))
    champion, latest = (
        _read_registered(tracking_uri, wanted.registered_name, alias)
        for alias in (CHAMPION, wanted.registration.alias)
    )
    plan = parse_plan(split)
    return validate_history(
        clean, wanted, plan, objective, champion=champion, latest=latest, fitted=fitted
    )


def _read_registered(uri: str, name: str, alias: str) -> History | None:
    """Return the history of an alias. Without it, the origins are only measured again."""
    if (file := sqlite_file(uri)) and not file.exists():
        return None
    try:
        version = LazyClient(uri, lambda: connect(uri)).find_alias(name, alias)
        package = version and ModelPackage.open(folder_of(version), version.digest or None)
        return read_history(package) if package else None
    except Exception as error:  # noqa: BLE001 - each store has its own exception types
        log.warning(
            "cannot read the history of models:/%s@%s: %s", name, alias, type(error).__name__
        )
        return None


def _resolve(project: Project, fitted: Plain) -> Project:
    """Return the project with the estimator and the features that training has chosen."""
    changes: Plain = {}
    if "estimator" in fitted:
        changes["estimator"] = Estimator.model_validate(fitted["estimator"])
    if selection := unpack_report(FeatureSelection, fitted.get("selection")):
        changes["features"] = project.features.without(selection.dropped)
    return project.model_copy(update=changes)


def _find_reusable(
    timeline: Timeline, recipe: str, records: Sequence[History]
) -> tuple[list[date], History | None]:
    """Return the edges of the periods, and the earlier history with only its valid origins.

    Another recipe gives no losses, but using its days lets the two be compared.
    """
    same = [one for one in records if one.recipe == recipe]
    ends = [
        (timeline.find_first_change(one, with_inputs=bool(same)), one)
        for one in same or records[-1:]
    ]
    if not ends:
        return timeline.cut(()), None
    until, record = max(ends, key=lambda one: one[0])
    valid = tuple(one for one in record.origins if timeline.start < one.start and one.end <= until)
    edges = timeline.cut(one.end for one in record.periods if one.end <= until)
    return edges, record.model_copy(update={"origins": valid})


def _plan(
    timeline: Timeline, objective: Objective, edges: list[date], kept: History | None, recipe: str
) -> list[Span]:
    """Return the days that each origin predicts. New origins spread over all new periods."""
    first = next((one for one in edges if _can_fit(timeline, objective, one)), date.max)
    spans = [(one.start, one.end) for one in kept.origins] if kept else []
    spans = [one for one in spans if one[0] >= first or (kept and kept.recipe == recipe)]
    if kept and kept.recipe != recipe and spans:
        spans = [spans[part[-1]] for part in _divide(len(spans), MAX_NEW_ORIGINS)]
    periods = [one for one in pairwise(edges) if one[0] >= max([first, *(end for _, end in spans)])]
    wanted = max(MAX_NEW_ORIGINS - len(spans), math.ceil(len(periods) / MAX_SPAN))
    parts = _divide(len(periods), count := min(wanted, MAX_NEW_ORIGINS))
    if len(parts) > 1:  # the newest period gets its own origin, whose fit knows a recent shift
        parts = [*_divide(len(periods) - 1, count - 1), [len(periods) - 1]]
    for part in parts:
        spans.append((periods[part[-MAX_SPAN:][0]][0], periods[part[-1]][1]))
    return spans[-MAX_ORIGINS:] if len(spans) >= MIN_ORIGINS else []


def _divide(count: int, most: int) -> list[list[int]]:
    parts = np.array_split(np.arange(count), min(count, most)) if count else []
    return [one.tolist() for one in parts]


def _can_fit(timeline: Timeline, objective: Objective, origin: date) -> bool:
    known, delay = timeline.select_known(origin), timeline.project.known_after
    if len(known) < MIN_KNOWN_ROWS or (origin - timeline.start - delay).days < MIN_KNOWN_DAYS:
        return False
    counts = known[timeline.project.target.name].value_counts()
    return objective.goal is Goal.AMOUNT or (counts >= MIN_CLASS_ROWS).sum() > 1


def _measure(
    timeline: Timeline, objective: Objective, spans: Sequence[Span], cached: dict[Span, Origin]
) -> list[Origin]:
    simulator = Simulator(timeline, objective, list_variants(timeline.project))
    retried = [span for span, one in cached.items() if one.error][:MAX_NEW_ORIGINS]
    new = [one for one in spans if one not in cached or one in retried]
    origins: list[Origin] = []
    for span in spans:
        tries_all = span in new[-TRIED_ORIGINS:]
        is_new = span in new
        origins.append(
            simulator.measure(*span, origins, tries_all=tries_all) if is_new else cached[span]
        )
    return origins


def list_parts(project: Project) -> dict[str, str]:
    """Return the digests of the code and the parameters, and the version of each library."""
    modules = {project.estimator.class_.partition(".")[0]}
    if function := project.features.function:
        modules |= {name for _, name in list_imports(function.source, later=True)}
    stated = {k: v for k, v in as_parameter(project).items() if k not in _NOT_IN_RECIPE}
    for path, code in find_own_code(project):
        if path[0] in stated:  # its digest stands for the files, without comments and layout
            files: dict[str, str] = get_section(stated, path).pop("files")
            texts = (text for name, text in code.prune().files.items() if name.endswith(".py"))
            imported = {name for text in texts for _, name in list_imports(text, later=True)}
            modules |= imported - {name.partition("/")[0].removesuffix(".py") for name in files}
    own = (find_spec(name) for name in modules - _KNOWN if name.isidentifier())
    return {
        "code": source_digest((*OUR_SOURCE, *(one.name for one in own if one))),
        "parameters": digest_json(stated),
        "python": ".".join(platform.python_version_tuple()[:2]),
        **{name: version(name) for name in (*NEEDED_TO_PREDICT, *find_packages(modules))},
    }


def judge_refits(origins: Sequence[Origin], metric: Metric) -> Finding:
    """Compare refitting with keeping the older fit."""
    pairs = [(one.older_loss, one.loss) for one in origins]
    return _judge(pairs, metric, "a refit", "an older fit")


def judge_change(origins: Sequence[Origin], champion: History, metric: Metric) -> Finding:
    """Compare a recipe with the champion's, if possible with the same window and calendar."""
    known = {(one.start, one.end): one for one in champion.origins}
    pairs = [
        (old.variant_losses.get(one.variant, old.loss), one.loss)
        for one in origins
        if (old := known.get((one.start, one.end)))
    ]
    return _judge(pairs, metric, "this recipe", "the champion's")


def _judge(
    pairs: Sequence[tuple[float | None, float | None]], metric: Metric, new: str, old: str
) -> Finding:
    known = np.array([one for one in pairs if None not in one], dtype=float).reshape(-1, 2)
    if len(known) < MIN_PERIODS:
        message = (
            f"comparing {new} with {old} needs {MIN_PERIODS} past periods of at least a week, but"
            f" the table allows only {len(known)}"
        )
        return Finding(cause=Cause.SHORT_HISTORY, message=message, periods=len(known))
    (stable, candidate), margin = known.T, get_default_margin(metric)
    if metric is Metric.ACCURACY and stable.any():  # this margin is absolute
        margin = choose_accuracy_margin(stable.mean(), None) / stable.mean()
    found, wins = compare_periods(stable, candidate, margin), int((candidate <= stable).sum())
    figures = {"loss": found.loss, "low": found.low, "high": found.high, "margin": margin}
    message = (
        f"{new} was at least as good as {old} in {wins} of {len(known)} past periods; its"
        f" {METRIC_NAMES[metric]} was {candidate.mean():.4g} against {stable.mean():.4g}, a change"
        f" of at most {found.high:+.1%} with a margin of {margin:.1%}"
    )
    return Finding.model_validate(
        {"verdict": found.verdict.value, "message": message, "periods": len(known), "wins": wins}
        | {name: round(float(value), 6) for name, value in figures.items()}
    )


def list_obstacles(
    timeline: Timeline, origins: Sequence[Origin], champion: History | None, *, is_same: bool
) -> Iterator[Finding]:
    """Yield each reason why the origins prove nothing about this run, whatever their losses."""
    if champion and champion.periods and champion.periods[0].start <= timeline.start:
        changed = timeline.find_first_change(champion, with_inputs=is_same)
        if changed < champion.periods[-1].end - _SETTLING - timeline.project.known_after:
            message = f"the rows from {changed} on differ from those of the champion's training"
            yield Finding(cause=Cause.REWRITTEN_ROWS, message=message)
    for one in origins:
        if one.error:
            message = f"the recipe fails on the rows that were known on {one.start} ({one.error})"
            yield Finding(cause=Cause.FIT_FAILED, message=message)
    gap = timeline.find_last_gap()
    if gap and sum(one.start >= gap[1] for one in origins) < _AFTER_GAP:
        message = (
            f"the table has no rows between {gap[0]} and {gap[1]}, and a proof needs"
            f" {_AFTER_GAP} periods after that gap"
        )
        yield Finding(cause=Cause.GAP, message=message)


def list_unsupported(project: Project) -> Iterator[Finding]:
    """Yield each setting with which the packaged model is not what the origins simulate."""
    settings = {
        "the packaged model lacks the newest rows; set `refit: true`": not project.refit,
        "the packaged model lacks the newest rows; remove `reserve`": project.reserve
        and not project.reserve_key,
        "`tune` chooses the parameters with later labels; copy them to `estimator`": project.tune,
        "`features.select` uses later labels; list the selected features": project.features.select,
        "past fits cannot include the rows from `reviewed`": project.reviewed,
        "past fits cannot run the steps with `after: split`": project.filters_training_rows,
    }
    return (Finding(cause=Cause.UNSUPPORTED, message=text) for text, on in settings.items() if on)
