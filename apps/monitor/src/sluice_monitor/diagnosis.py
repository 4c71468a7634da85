"""Explains why a model's error has grown, and whether retraining is likely to help.

The text is stored in incidents, which no erasure reaches. It therefore names no personal input, and
no value that only a few people sent. docs/internals/performance-statistics.md describes the method.
"""

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray
from scipy.special import ndtri
from sluice_core.api.modelmonitor import ColumnStatus, Signal, rank_column
from sluice_judge.explain.result import format_share
from sluice_judge.explain.search import LossRows, explain_loss
from sluice_ledger.monitoring import LabelledAnswer
from sluice_package.bins import MISSING, NEW, OTHER, Bins, NumberBins, format_category
from sluice_package.holdout import HoldoutPerformance, Places
from sluice_package.reference import Reference
from sluice_package.shares import NEW_CATEGORIES, Floats
from sluice_package.summary import MAX_CATEGORY_LENGTH, MIN_SENDERS
from sluice_package.variation import DAY

from sluice_monitor.assessment import Assessment
from sluice_monitor.drift import judge_drifted_inputs
from sluice_monitor.performance.history import MIN_ROWS
from sluice_monitor.performance.scores import CAPPED, EXPECTED, ROWS, VARIANCE, score_answers
from sluice_monitor.wording import MAX_NAMES, format_names

FALSE_FINDINGS: Final = 0.01
"""The probability that noise alone makes an input a cause."""
MIN_SHARE: Final = 0.1
"""A smaller part of the added error is not reported."""
MIN_OVERLAP: Final = 0.7
"""The share of the training rows whose values must still occur, to measure an input's effect."""
RARE_SHARE: Final = 0.01
"""The model has hardly learned a bin with a smaller share of the training rows."""
_LIKELY: Final = "Retraining on recent rows is likely to help"
_HARDER: Final = (
    "Retraining is unlikely to help, because rows that were always difficult are now more common."
)


class Part(NamedTuple):
    """One cause, with the amount by which it raises the mean loss."""

    effect: float
    text: str
    advice: str
    column: str = ""


@dataclass(frozen=True, kw_only=True)
class Diagnosis:
    """The latest labels of a revision whose labels show decay. Performs no I/O."""

    reference: Reference
    holdout: HoldoutPerformance
    answers: Sequence[LabelledAnswer]
    """A random sample of the labels since the decay began."""
    columns: Sequence[ColumnStatus]
    recorded: Mapping[str, Sequence[Any]]
    """The inputs of `answers`, or nothing if they are unknown."""
    new_categories: Mapping[str, Mapping[str, int]]
    """See `DriftState.shared_categories`."""
    design_effect: float = 1
    """How many rows are worth one independent row."""

    def explain(self) -> tuple[tuple[str, ...], dict[str, float]]:
        """Return the sentences, and each input's share of the added error.

        Both are empty unless these labels show that the overall error has grown.
        """
        weights = self._scores[:, ROWS] / max(self._scores[:, ROWS].sum(), 1)
        excess = float(weights @ self._losses) - self.holdout.capped_loss
        if len(self.answers) < MIN_ROWS or not self._exceeds_holdout(excess, weights):
            return (), {}
        parts, weights = self._remove_new_classes(weights)
        unmeasured = [one.name for one in self.columns if one.alarm]
        if self.recorded and weights.any():
            measured = {name for name in self._cells if self._reweight(name, weights).any()}
            unmeasured = [name for name in unmeasured if name not in measured]
            found, weights = self._remove_inputs(weights, excess)
            parts += found
        elif weights.any():
            parts += self._find_expected(weights, excess)
        rest = excess - sum(one.effect for one in parts)
        notes = list[str]()
        if rest >= MIN_SHARE * excess and self._exceeds_holdout(rest, weights):
            unmeasured += self._list_suspects(weights, rest)
            parts.append(self._describe_rest(rest, weights, unmeasured))
            notes += self._find_segments(weights > 0)
        elif rest >= MIN_SHARE * excess:
            notes.append(f"The remaining {format_share(rest / excess)} may be noise.")
        parts.sort(key=lambda one: -one.effect)
        total = max(excess, sum(one.effect for one in parts))
        texts = [
            f"About {format_share(p.effect / total)} of the added error {p.text}." for p in parts
        ]
        texts += notes
        shares = {one.column: round(one.effect / total, 2) for one in parts if one.column}
        known = {*shares, *unmeasured}
        if idle := [one.name for one in self.columns if one.alarm and one.name not in known]:
            texts.append(f"Drifted without a measurable effect on the error: {format_names(idle)}.")
        return (*texts, parts[0].advice), shares

    @cached_property
    def _scores(self) -> Floats:
        return score_answers(self.reference, self.answers).sums

    @cached_property
    def _losses(self) -> Floats:
        return self._scores[:, CAPPED]

    @cached_property
    def _expected(self) -> Floats:
        """Return the hold-out's loss for similar predictions, or else its overall loss."""
        is_known = self._scores[:, VARIANCE][:, 0] > 0
        return np.where(is_known, self._scores[:, EXPECTED][:, 0], self.holdout.loss)

    @cached_property
    def _cells(self) -> dict[str, tuple[Places, Floats]]:
        """Return each row's bin and the training share of each bin, by input."""
        return {
            one.name: _assign(bins, self.recorded[one.name], self.new_categories.get(one.name, {}))
            for one in self.columns
            if one.name in self.recorded
            and not getattr(bins := self.reference.inputs[one.name], "is_text", False)
        }

    def _is_proven(self, effect: float, contrast: Floats, baseline: float = 0) -> bool:
        """Return whether a weighted sum of the losses exceeds its noise."""
        variance = self.design_effect * self._losses.var() * (contrast @ contrast) + baseline
        return bool(effect > -ndtri(FALSE_FINDINGS / max(len(self._cells), 1)) * np.sqrt(variance))

    def _exceeds_holdout(self, excess: float, weights: Floats) -> bool:
        """Return whether a difference from the hold-out exceeds the noise of both sides."""
        return self._is_proven(excess, weights, self.holdout.variance / self.holdout.rows)

    def _format_loss(self, loss: float) -> str:
        return f"{1 - loss:.1%}" if self.reference.contract.classes else f"{loss:.4g}"

    @property
    def _metric(self) -> str:
        if self.reference.contract.classes:
            return "accuracy"
        capped = f" (capped at {self.holdout.cap:.4g})" * bool(
            self._losses.max() >= self.holdout.cap
        )
        return ("the pinball loss" if self.holdout.quantile else "the mean error") + capped

    def _list_shared(self, values: Sequence[Any]) -> list[Any]:
        """Return the values that enough people sent, the most common first."""
        pairs = zip(values, (one.group for one in self.answers), strict=True)
        senders = Counter(value for value, group in set(pairs) if group)
        counts = Counter(values).most_common()
        return [value for value, count in counts if senders.get(value, count) >= MIN_SENDERS]

    def _remove_new_classes(self, weights: Floats) -> tuple[list[Part], Floats]:
        classes = set(self.reference.contract.classes)
        is_new = np.array([bool(classes) and one.label not in classes for one in self.answers])
        if is_new.sum() < MIN_SENDERS:
            return [], weights
        shared = self._list_shared([one.label for one in self.answers])
        names = [repr(one[:MAX_CATEGORY_LENGTH]) for one in shared if one not in classes]
        rest = _normalize(weights * ~is_new)
        without = rest @ self._losses if rest.any() else self.holdout.capped_loss
        text = (
            f"comes from new classes: {is_new.mean():.1%} of {len(is_new):,} labels have a class"
            f" that the model cannot predict{f', such as {format_names(names)}' * bool(names)}"
        )
        advice = f"{_LIKELY}, unless the new classes are misspelled labels."
        return [Part(float(weights @ self._losses - without), text, advice)], rest

    def _reweight(self, name: str, weights: Floats) -> Floats:
        """Return weights that give an input its training distribution, or zeros if none can.

        Source: Kitagawa, Components of a difference between two rates (1955).
        """
        cells, trained = self._cells[name]
        present = np.bincount(cells, weights, len(trained))
        if trained[present > 0].sum() < MIN_OVERLAP:
            return 0 * weights
        return _normalize(weights * (trained / np.where(present, present, np.inf))[cells])

    def _remove_inputs(self, weights: Floats, excess: float) -> tuple[list[Part], Floats]:
        """Undo the most harmful changes in turn, so that correlated inputs count once."""
        parts, left = (
            list[Part](),
            {one.name: one for one in self.columns if one.name in self._cells},
        )
        for _ in range(MAX_NAMES):
            tried = {name: self._reweight(name, weights) for name in left}
            effects = {
                name: effect
                for name, other in tried.items()
                if other.any()
                and (effect := float((weights - other) @ self._losses)) >= MIN_SHARE * excess
                and self._is_proven(effect, weights - other)
            }
            if not effects:
                break
            name = max(effects, key=effects.__getitem__)
            now, usual = (
                self._format_loss(float(w @ self._losses)) for w in (weights, tried[name])
            )
            text = (
                f"comes from a changed mix of {name}: {left.pop(name).message}. With the mix of"
                f" training, {self._metric} would be {usual} instead of {now}"
            )
            parts.append(Part(effects[name], text, self._advise(name, weights, tried[name]), name))
            weights = tried[name]
        return parts, weights

    def _list_suspects(self, weights: Floats, rest: float) -> Iterator[str]:
        """Yield the inputs that seem to explain most of the rest, although that is not proven."""
        for name in self._cells:
            other = self._reweight(name, weights)
            if other.any() and (weights - other) @ self._losses > rest / 2:
                yield name

    def _advise(self, name: str, weights: Floats, usual: Floats) -> str:
        """Return the advice for the kind of values that have added the most error."""
        cells, trained = self._cells[name]
        added = np.bincount(cells, (weights - usual) * (self._losses - usual @ self._losses))
        if added[MISSING] > added.sum() / 2:
            return f"Retraining is unlikely to help. Find out why {name} is missing more often."
        if added[trained[: len(added)] < RARE_SHARE].sum() > added.sum() / 2:
            return f"{_LIKELY}, unless the unfamiliar values of {name} are a data error."
        return _HARDER

    def _find_expected(self, weights: Floats, excess: float) -> Iterator[Part]:
        """Yield the added error that the hold-out has for the same predictions."""
        expected = float(weights @ self._expected) - self.holdout.loss
        effect = min(expected, float(weights @ self._losses) - self.holdout.capped_loss)
        if effect >= MIN_SHARE * excess and self._exceeds_holdout(effect, weights):
            text = (
                "comes from a changed mix of inputs: the model makes more of the predictions that"
                " were also less accurate on the hold-out"
            )
            drifted = (one for one in self.columns if one.alarm)
            new = format_names([one.name for one in drifted if NEW_CATEGORIES in one.message])
            advice = f"{_LIKELY}, because the model has not seen some categories of {new}."
            yield Part(effect, text, advice if new else _HARDER)

    def _describe_rest(self, effect: float, weights: Floats, unmeasured: Sequence[str]) -> Part:
        text, advice = "comes from changed outcomes", f"{_LIKELY}, if the labels are correct."
        if names := format_names(unmeasured):
            text += f" or from the drift of {names}, which these rows cannot separate"
            advice = f"Retraining on recent rows may help, if the labels and {names} are correct."
        elif self.recorded:
            text += (
                f": for the mix of inputs in training, {self._metric} is now"
                f" {self._format_loss(float(weights @ self._losses))} instead of"
                f" {self._format_loss(self.holdout.capped_loss)}"
            )
        elif self.columns:
            text += ": no checked input has drifted, but the predictions are less accurate"
        else:
            text += " or changed inputs, which cannot be separated because no input is checked"
        return Part(effect, text, advice)

    def _find_segments(self, rows: NDArray[np.bool_]) -> Iterator[str]:
        """Describe the rows whose loss exceeds the expected one the most."""
        groups = np.array([one.group or -row - 1 for row, one in enumerate(self.answers)])
        searched = LossRows(
            losses=np.stack((self._expected[rows], self._losses[rows])),
            measure="loss",
            inputs=((name, self._blur(name)[rows]) for name in self._cells),
            days=np.array([one.at // DAY for one in self.answers], dtype=np.int64)[rows],
            groups=groups[rows],
        )
        total, usual = float(self._losses[rows].sum()), self.holdout.capped_loss
        for one in explain_loss(searched).findings[:MAX_NAMES]:
            other = (total - one.rows * one.candidate) / (int(rows.sum()) - one.rows)
            # Random labels also surprise a model the most where it was most accurate.
            if one.candidate - usual > 2 * max(other - usual, 0):
                yield (
                    f"Unexpected errors are concentrated where {one.where}: {self._metric} is"
                    f" {self._format_loss(one.candidate)} on these {one.rows:,} rows, and"
                    f" {self._format_loss(other)} on the others."
                )

    def _blur(self, name: str) -> NDArray[Any]:
        """Return an input in which rare numbers are rounded, and rare categories have no name."""
        values, bins = self.recorded[name], self.reference.inputs[name]
        shared = {None, *self._list_shared(values)}
        if not (isinstance(bins, NumberBins) or bins.categories):
            shared = set()  # IDs and timestamps
        if isinstance(bins, NumberBins):
            return np.array([v if v in shared else float(f"{v:.3g}") for v in values], dtype=float)
        texts = (format_category(one) if one in shared else "(rare)" for one in values)
        return np.where(self._cells[name][0] == MISSING, "", np.array([*texts], dtype=object))


def list_public(reference: Reference, columns: Sequence[ColumnStatus]) -> list[ColumnStatus]:
    """Return the inputs that are not personal."""
    personal = {one.name for one in reference.contract.input.columns if one.personal}
    return [one for one in columns if one.name not in personal]


def describe_new_categories(columns: Sequence[ColumnStatus]) -> Iterator[str]:
    """Yield a sentence for each input whose drift consists of new categories."""
    new = [one for one in columns if one.alarm and NEW_CATEGORIES in one.message]
    return (f"In {one.name}, {one.message}." for one in new[:MAX_NAMES])


def rank_by_effect(found: Assessment, shares: Mapping[str, float]) -> Assessment:
    """Put the inputs that explain the added error first, also in the finding of input drift."""
    if not shares:
        return found
    marked = (
        one.model_copy(update={"error_share": shares.get(one.name, 0)}) for one in found.inputs
    )
    inputs = tuple(sorted(marked, key=rank_column))
    findings = (
        replace(one, message=judge_drifted_inputs([c for c in inputs if c.alarm]).message)
        if one.alarm and one.signal is Signal.INPUT_DRIFT
        else one
        for one in found.findings
    )
    return replace(found, inputs=inputs, findings=tuple(findings))


def _assign(bins: Bins, values: Sequence[Any], new: Mapping[str, int]) -> tuple[Places, Floats]:
    """Return the bins of values, and their training shares. Rare categories share one bin."""
    counts = np.array(bins.counts, dtype=np.float64)
    if isinstance(bins, NumberBins):
        return bins.assign(np.array(values, dtype=np.float64)), _normalize(counts)
    # A stored reference does not list the rare categories, so only summaries know the new ones.
    cells, end = bins.assign(np.array(values, dtype=object)), OTHER + 1 + len(bins.categories)
    counts[OTHER] += counts[NEW] + counts[end:].sum()
    counts[NEW] = 0
    is_new = np.array([one in new for one in values])
    return np.where(is_new, NEW, np.where(cells < end, cells, OTHER)), _normalize(counts[:end])


def _normalize(weights: Floats) -> Floats:
    return weights / float(weights.sum() or 1)
