"""Validates a recipe at rolling origins, reusing those of earlier runs whose rows are unchanged."""

import logging
import math
from collections.abc import Sequence
from datetime import date
from itertools import chain, pairwise
from typing import Any, Final

import numpy as np
from sluice_package.history import History, Origin, read_history
from sluice_package.objective import Goal, Objective
from sluice_package.package import ModelPackage

from sluice_components.environment import digest_json
from sluice_components.evaluation_report import FeatureSelection, unpack_report
from sluice_components.origins import findings
from sluice_components.origins.choice import build_choice, list_variants
from sluice_components.origins.fits import METRIC_NAMES, Simulator, choose_metric
from sluice_components.origins.recipe import list_parts
from sluice_components.origins.timeline import DAY, PERIOD_DAYS, Timeline
from sluice_components.parameter import unpack
from sluice_components.project.config import Project
from sluice_components.project.estimator import Estimator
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
    unsupported, project = list(findings.list_unsupported(project)), _resolve(project, fitted or {})
    timeline, parts, metric = (
        Timeline.read(clean, project, plan),
        list_parts(project),
        choose_metric(objective),
    )
    recipe, delay = digest_json(parts), project.known_after.total_seconds()
    if timeline.rows.empty:
        proof = findings.judge_refits((), metric)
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
    obstacles = findings.list_obstacles(timeline, origins, champion, is_same=is_same)
    obstacle = next(chain(unsupported, obstacles), None)
    proofs = [findings.judge_refits(origins[:count], metric) for count in range(len(origins) + 1)]
    change = None
    if champion and not is_same and champion in comparable:
        same_until = timeline.find_first_change(champion, with_inputs=False)
        shared = [one for one in origins if one.end <= same_until]
        change = obstacle or findings.judge_change(shared, champion, metric)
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
