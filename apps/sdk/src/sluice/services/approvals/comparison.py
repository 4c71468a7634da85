"""Compares the evaluations of two packages: metrics with intervals, slices, schema and data."""

import json
import math
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from heapq import nlargest
from typing import Any, Final, NamedTuple

from sluice_base.masking import hide_passwords
from sluice_base.text import join_names
from sluice_components.evaluation_report import Z95, Comparison, Slice, wilson_interval
from sluice_components.project.metrics import Metric, RegressionMetric, ServingMetric
from sluice_core.api.attestation import AttestationSpec, AttestationType
from sluice_core.governance.evidence import METRICS, read_package_files
from sluice_core.model_name import format_model
from sluice_core.signing.envelope import report_malformed
from sluice_core.signing.keys import SigningError
from sluice_core.text import format_count
from sluice_package.layout import LINEAGE

from sluice.services.approvals.results import HOLDOUT, ApprovalRequest

_SHOWN_SETTINGS: Final = ("target", "features", "estimator", "split", "seed")
"""The sections of a project whose values are shown. Of the others, only a change is reported."""
_COUNTS: Final = {
    "source_rows": "source rows",
    "quarantined_rows": "quarantined rows",
    "training_rows": "training rows",
}
_MAX_CATEGORIES: Final = 8
_SIGNS: Final[dict[str, int]] = {
    one: one.sign
    for one in (*Metric, *RegressionMetric, *ServingMetric)
    if one is not RegressionMetric.INTERVAL_COVERAGE  # it is best at its stated level
}
"""1 for the metrics of which a higher value is better, and -1 if a lower one is."""
MIN_CHANGE: Final = 0.01
"""A change matters from this share of the value, or of a score's distance from 1 if less."""
MIN_SCORE_CHANGE: Final = 1e-4
"""A score, whose best value is 1, must also change by this much."""
MIN_GAP_GROWTH: Final = 0.02
"""A summary omits a fairness gap that has grown by less."""


class Estimate(NamedTuple):
    """A metric, with its 95% interval if that is known."""

    value: float
    low: float | None = None
    high: float | None = None
    rows: int | None = None


class Pair(NamedTuple):
    """One metric or group, for the model and for the stable model."""

    name: str
    model: Estimate | None
    stable: Estimate | None
    sign: int = 0
    """1 if a higher value is better, -1 if a lower one is, and 0 if neither."""

    @property
    def gain(self) -> float:
        """The change, signed so that higher is better. 0 if it is unknown or negligible."""
        return 0 if self.is_negligible else self.sign * (self.change or 0)

    @property
    def is_negligible(self) -> bool:
        """Whether both values are known, and too close to matter for a decision."""
        if not (self.model and self.stable):
            return False
        old = self.stable.value
        least = MIN_CHANGE * abs(old)
        if self.sign > 0:
            least = max(min(least, MIN_CHANGE * (1 - old)), MIN_SCORE_CHANGE)
        return abs(self.model.value - old) <= least

    @property
    def change(self) -> float | None:
        """The model's value minus that of the stable model."""
        return self.model.value - self.stable.value if self.model and self.stable else None


class SliceTable(NamedTuple):
    """The metric for each value of one column."""

    column: str
    metric: str
    groups: list[Pair]
    gaps: list[Pair]
    """The largest difference between two groups, for each metric."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Evaluation:
    """What one package records about its evaluation and its training."""

    metrics: dict[str, Estimate] = field(default_factory=dict)
    slices: dict[str, Slice] = field(default_factory=dict)
    protected: dict[str, Slice] = field(default_factory=dict)
    champion: Comparison | None = None
    """The paired comparison with the champion at the time of training, if there was one."""
    data: dict[str, str] = field(default_factory=dict)
    """Row counts, source versions and project settings, as text by title."""
    columns: dict[str, dict[str, Any]] = field(default_factory=dict)
    settings: dict[str, Any] = field(default_factory=dict)


def read_evaluation(digest: str, attestations: Sequence[AttestationSpec]) -> Evaluation:
    """Return a package's verified evaluation. It is empty if no attestation has a valid one."""
    own = (one for one in attestations if one.digest == digest)
    for one in (one for one in own if one.type is AttestationType.PACKAGE):
        with suppress(SigningError, ArithmeticError), report_malformed("the package's evaluation"):
            files = read_package_files(one.content, digest)
            return _parse(files.get(METRICS, {}), files.get(LINEAGE, {}))
    return Evaluation()


def _parse(results: Mapping[str, Any], lineage: Mapping[str, Any]) -> Evaluation:
    settings = dict(lineage.get("parameters", {}).get("values", {}))
    columns = {str(one["name"]): dict(one) for one in settings.pop("schema", ())}
    champion = results.get("champion") or {}
    is_compared = champion.get("low") is not None or champion.get("verdict")
    slices, protected = (
        {one.column: one for one in map(Slice.model_validate, results.get(key, ()))}
        for key in ("slices", "protected")
    )
    return Evaluation(
        metrics=_estimate_metrics(results),
        slices=slices,
        protected=protected,
        champion=Comparison.model_validate(champion) if is_compared else None,
        data=dict(_list_data(lineage.get("data", {}), settings)),
        columns=columns,
        settings=settings,
    )


def _estimate_metrics(results: Mapping[str, Any]) -> dict[str, Estimate]:
    """Return the metrics. Only means over rows have an interval that the record determines."""
    values = {str(name): float(value) for name, value in results.get("metrics", {}).items()}
    found, rows = {name: Estimate(value) for name, value in values.items()}, results.get("rows", 0)
    if rows and (share := values.get("accuracy")) is not None:
        found["accuracy"] = Estimate(share, *wilson_interval(round(share * rows), rows))
    mean, root = values.get("mean_absolute_error"), values.get("root_mean_squared_error")
    if rows > 1 and mean is not None and root is not None:
        spread = Z95 * math.sqrt(max(root**2 - mean**2, 0) / (rows - 1))
        found["mean_absolute_error"] = Estimate(mean, max(mean - spread, 0), mean + spread)
    return found


def _list_data(data: Mapping[str, Any], settings: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    yield from ((title, f"{data[key]:,}") for key, title in _COUNTS.items() if key in data)
    for source, version in data.get("versions", {}).items():
        yield f"version of {hide_passwords(source)}", str(version)
    yield from ((key, _format_setting(settings[key])) for key in _SHOWN_SETTINGS if key in settings)


def _format_setting(value: Any) -> str:
    if isinstance(value, dict):
        given = (
            (key, _format_setting(one)) for key, one in value.items() if one and key != "files"
        )
        return "; ".join(f"{key}: {text}" for key, text in given if text not in {"", "{}"})
    if isinstance(value, list):
        return ", ".join(map(_format_setting, value))
    return value if isinstance(value, str) else json.dumps(value)


def compare_metrics(model: Evaluation, stable: Evaluation) -> list[Pair]:
    """Return each metric that one of the packages has."""
    pairs = _pair(model.metrics, stable.metrics)
    return [one._replace(sign=_SIGNS.get(one.name, 0)) for one in pairs]


def find_verdict(request: ApprovalRequest, evaluation: Evaluation) -> str | None:
    """Return the verdict that training has stored, if its champion is the current stable model."""
    paired, stable = evaluation.champion, request.stable
    return paired.verdict if paired and stable and paired.champion == stable.digest else None


def describe_differences(request: ApprovalRequest, evaluation: Evaluation) -> str:
    """Return the verdict of training against stable, or else name the metrics that differ."""
    if request.stable is None:
        return ""
    model, stable = format_model(request.model.uri), format_model(request.stable.uri)
    if (paired := evaluation.champion) and find_verdict(request, evaluation):
        basis = f" ({paired.basis})" if paired.basis else ""
        return f"In training, the verdict on {model} against {stable}{basis} was {paired.verdict}."
    new, old = (
        Evaluation(metrics={name: Estimate(value) for name, value in one.metrics.items()})
        for one in (request.model, request.stable)
    )
    pairs = [one for one in compare_metrics(new, old) if one.sign and one.change is not None]
    found = [
        f"{word} on {', '.join(names)}"
        for word, sign in (("worse", -1), ("better", 1))
        if (names := [one.name for one in pairs if sign * one.gain > 0])
    ]
    result = ", and ".join(found) or "about the same"
    if request.model.facts.get(HOLDOUT) != request.stable.facts.get(HOLDOUT):
        result += ", but on a different hold-out set"
    untested = "These figures are not a statistical test."
    return f"Compared with {stable}, {model} scores {result}. {untested}" if pairs else ""


def list_group_losses(model: Evaluation, stable: Evaluation) -> Iterator[str]:
    """Yield the two fairness gaps that grew most, and the group that lost most."""
    protected = compare_slices(model.protected, stable.protected)
    gaps = [
        (one.change, f"The fairness gap in {one.name} by {table.column} grew {_format_move(one)}.")
        for table in protected
        for one in table.gaps
        if one.change and one.change >= MIN_GAP_GROWTH and not one.is_negligible
    ]
    losses = [
        (-one.gain, f"For {table.column}={one.name}, {table.metric} changed {_format_move(one)}.")
        for table in (*protected, *compare_slices(model.slices, stable.slices))
        for one in table.groups
        if one.gain < 0
    ]
    yield from (text for _, text in (*nlargest(2, gaps), *nlargest(1, losses)))


def _format_move(pair: Pair) -> str:
    old, new = filter(None, (pair.stable, pair.model))
    rows = f", on {format_count(new.rows, 'row')}" if new.rows else ""
    return f"from {old.value:.4g} to {new.value:.4g}{rows}"


def compare_slices(model: Mapping[str, Slice], stable: Mapping[str, Slice]) -> list[SliceTable]:
    """Return a table for each column by which one of the packages was evaluated."""
    tables = []
    for column in {**model, **stable}:
        both = model.get(column), stable.get(column)
        metric = next((one.groups[0].score.name for one in both if one and one.groups), "")
        groups = (
            {g.value: Estimate(*g.score[1:], g.rows) for g in one.groups if g.score.name == metric}
            if one
            else {}
            for one in both
        )
        gaps = ({name: Estimate(x) for name, x in one.gaps.items()} if one else {} for one in both)
        pairs = [one._replace(sign=_SIGNS.get(metric, 0)) for one in _pair(*groups)]
        tables.append(SliceTable(column, metric, pairs, _pair(*gaps)))
    return tables


def _pair(model: Mapping[str, Estimate], stable: Mapping[str, Estimate]) -> list[Pair]:
    return [Pair(name, model.get(name), stable.get(name)) for name in {**model, **stable}]


def list_schema_changes(model: Evaluation, stable: Evaluation) -> list[tuple[str, str]] | None:
    """Return each changed column with its change, or None if a package records no schema."""
    if not (model.columns and stable.columns):
        return None
    changes = (
        (name, _describe_change(model.columns.get(name), stable.columns.get(name)))
        for name in {**model.columns, **stable.columns}
    )
    return [(name, change) for name, change in changes if change]


def _describe_change(new: Mapping[str, Any] | None, old: Mapping[str, Any] | None) -> str:
    if new is None or old is None:
        return "removed" if new is None else f"added, of type {new.get('type')}"
    changes = [
        f"{key} was {_format_setting(old.get(key, 'not set'))}, and is now"
        f" {_format_setting(new.get(key, 'not set'))}"
        for key in {**new, **old}
        if key != "categories" and new.get(key) != old.get(key)
    ]
    now, before = (set(map(str, one.get("categories") or ())) for one in (new, old))
    if bool(now) != bool(before):
        changes.append("accepts only listed categories" if now else "accepts any category")
    elif now != before and (new.get("personal") or old.get("personal")):
        changes.append("has other categories")
    else:
        for verb, names in (("adds", sorted(now - before)), ("removes", sorted(before - now))):
            noun = "categories" if names[1:] else "category"
            changes += [f"{verb} the {noun} {join_names(names, _MAX_CATEGORIES)}"] if names else []
    return "; ".join(changes)


def list_changed_settings(model: Evaluation, stable: Evaluation) -> list[str]:
    """Return the sections of `sluice.yaml` that differ, and whose values are not shown."""
    new, old = model.settings, stable.settings
    keys = (key for key in {**new, **old} if key not in _SHOWN_SETTINGS)
    return [key for key in keys if new.get(key) != old.get(key)] if new and old else []
