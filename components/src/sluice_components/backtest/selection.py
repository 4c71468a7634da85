"""Selects the scored rows that count, and explains what they can and cannot prove."""

from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

import numpy as np
import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
from numpy.typing import NDArray
from sluice_core.text import format_count
from sluice_judge.table_verdict import check_approved_only, check_memorized
from sluice_judge.tables import PairTable
from sluice_judge.validity.flaws import list_flaws
from sluice_judge.validity.rows import FEW_REPEATS
from sluice_package.objective import read_objective
from sluice_package.schema import ColumnType
from sluice_package.sketch import NumberSketch
from sluice_package.variation import DAY, HOUR

from sluice_components.backtest.job import BacktestJob
from sluice_components.backtest.labels import Labels, ReadColumn
from sluice_components.backtest.scored_rows import ModelScores, ScoredRows, Values
from sluice_components.cell_hashes import Hashes, Mask, find_repeated, mix_hashes
from sluice_components.draft.names import is_fixed_name, is_group_name, is_time_name
from sluice_components.draft.owner import looks_like_group
from sluice_components.errors import DataError
from sluice_components.objective import convert_objective
from sluice_components.predict.model_rows import CANDIDATE, STABLE, ModelRows
from sluice_components.training_rows import MAX_REPEATS, read_data_lineage

_MAX_INVALID_LABELS: Final = 0.01
_MAX_ANCHOR_REJECTIONS: Final = 0.05
_MAX_WITHOUT_TIME: Final = 0.05
_MIN_FOR_SHARES: Final = 100
_MAX_ODDS_RATIO: Final = 2
_MIN_MULTIPLES: Final = 12
"""So many counts have a common divisor by chance in about 1 of 4,000 tables."""
_USE_NEW_ROWS: Final = "Use newer rows, or set `reserve` in the project file and train again."
_VOUCH: Final = "If it has not seen these rows, pass --assume-unseen."
_RESERVE: Final = " Otherwise, set `reserve` and backtest on the project's source."
_IMPORT_AGAIN: Final = " To prove it, import the model with --training-data or --trained-until."
_ADD_CUTOFF: Final = " To prove it, import it with --trained-until, and backtest on later rows."


class RowSelection:
    """Narrows down the rows of a table. Each row that is left out is counted once."""

    def __init__(self, job: BacktestJob, rows: int) -> None:
        self._job = job
        self.kept = np.ones(rows, dtype=bool)
        self.times: NDArray[np.float64] | None = None
        self.is_traffic = False
        """Whether `times` are those at which requests arrived."""
        self.users = np.zeros(rows, dtype=np.uint64)
        self._named_groups: Hashes | None = None
        self._is_unproven = False
        """Whether only the user's statements show that the rows are new to the candidate."""
        self.own_sources = set[str]()
        """The roles of the models that were trained on an earlier state of this source."""
        self.notes = list[str]()
        self.anchor_problem = ""
        self._left_out = dict[str, int]()
        self._against_safe, self._against_harm = list[str](), list[str]()

    def leave_out(self, rows: Mask, reason: str) -> int:
        """Leave rows out, and return how many of them had been kept so far."""
        if count := int((self.kept & rows).sum()):
            self._left_out[reason] = self._left_out.get(reason, 0) + count
            self.kept &= ~rows
        return count

    def prevent_verdict(self, reason: str) -> None:
        """Record a flaw that may favour either model."""
        self._against_safe.append(reason)
        self._against_harm.append(reason)

    def select_period(self, times: NDArray[np.float64] | None, *, needs_time: bool) -> None:
        """Keep the mature rows of the requested period."""
        job, self.times = self._job, times
        if times is None:
            if job.maturity:
                self.prevent_verdict(
                    "The rows have no time, so their labels may not be mature. Add a time column,"
                    " and name it with --time."
                )
            return
        rows, lacking = self.kept.sum(), self.leave_out(np.isnan(times), "without a valid time")
        if lacking > _MAX_WITHOUT_TIME * rows and not (needs_time or job.since or job.maturity):
            self.prevent_verdict(
                f"{lacking / rows:.0%} of the rows have no valid time, and the others may not"
                " represent them. Correct their times, or remove them."
            )
        if job.since:
            self.leave_out(times < pd.Timestamp(job.since).timestamp(), "before the period")
        if job.maturity:
            latest = pd.Timestamp(job.now - job.maturity).timestamp()
            self.leave_out(times > latest, "too recent for a mature label")
        if not self.kept.any():
            self.notes.append("No mature row is in the period. Include earlier rows, or wait.")

    def select_unseen(self, model: ModelRows) -> None:
        """Leave out the rows that a model has learned from."""
        if not self.kept.any():
            return
        is_vouched, who = self._job.assume_unseen, model.role.capitalize()
        live = None
        if self.is_traffic and self.times is not None:
            live = self.times > self._date_source(model)
        seen = model.matcher.find_seen(
            self.kept,
            live=live,
            times=self.times,
            is_own_source=model.role in self.own_sources,
            is_vouched=is_vouched,
        )
        self.leave_out(seen.mask & ~seen.doubtful, f"in {model.role}'s training data")
        self.leave_out(seen.mask, f"that cannot be told apart from {model.role}'s training data")
        self._is_unproven |= model.role == CANDIDATE and bool(seen.unknown or not model.project)
        if model.project and model.project.reserve:
            seen.notes.insert(0, f"was fitted without {model.project.describe_reserve()}")
        self.notes += [f"{who} {note}." for note in seen.notes]
        if not self.kept.any():
            self.notes.append(f"No row is left that is new to {model.role}. {_USE_NEW_ROWS}")
            return
        # Rows that favour the anchor can only pause a rollout, so they need no more than a note.
        doubts = {CANDIDATE: self._against_safe, STABLE: self._against_harm}.get(
            model.role, self.notes
        )
        doubts += [f"{who} {one}. {_USE_NEW_ROWS}" for one in seen.suspicions]
        if is_vouched:
            self.notes += [f"{who} {one}. The rows are assumed unseen." for one in seen.unknown]
        else:
            again = _ADD_CUTOFF if model.matcher.record.indexes else _IMPORT_AGAIN
            other = _RESERVE if model.project else again * (not model.matcher.has_cutoff)
            doubts += [f"{who} {one}. {_VOUCH}{other}" for one in seen.unknown]
        for bias in seen.biases:
            self.prevent_verdict(f"{who} {bias}. {_USE_NEW_ROWS}")

    def select_accepted(self, candidate: ModelRows, stable: ModelRows) -> None:
        """Keep the rows that both models predict."""
        if self.leave_out(~stable.accepted, "rejected by the stable model"):
            reason = stable.rejections.most_common(1)[0][0]
            self.notes.append(
                f"The stable model rejects some rows ({reason}). Correct them to include them."
            )
            self.notes += [f"{name}: {hint}." for name, hint in stable.hints.items()]
        if count := self.leave_out(~candidate.accepted, "rejected only by the candidate"):
            reasons = (candidate.rejections - stable.rejections) or candidate.rejections
            self._against_safe.append(
                f"The candidate rejects {format_count(count, 'row')} that the stable model accepts"
                f" ({reasons.most_common(1)[0][0]}). Correct the rows, or widen its schema."
            )

    def name_groups(self, column: str, keys: Hashes) -> None:
        """Use a column's groups instead of those that the models' projects imply."""
        known = keys[self.kept & (keys > 0)]
        if find_repeated(known).any():
            self._named_groups = keys
            groups = format_count(len(np.unique(known)), "group")
            self.notes.append(f"The rows form {groups} by {column!r}.")
        else:
            self.notes.append(f"No two rows have the same {column!r}, so it forms no groups.")
        if lacking := int(self.kept.sum()) - len(known):
            self.notes.append(f"{column!r} is missing in {format_count(lacking, 'row')}.")

    def has_groups(self, models: Sequence[ModelRows]) -> bool:
        """Return whether any rows share a user, or a key of the models' projects."""
        return any(find_repeated(keys[keys > 0]).any() for keys in self._list_keys(models))

    def _list_keys(self, models: Sequence[ModelRows]) -> list[Hashes]:
        """Return the keys that can group the kept rows. A later one takes precedence."""
        entity, owner = (self._find_key(models, name) for name in ("entity", "owner"))
        named = None if self._named_groups is None else self._named_groups[self.kept]
        return [one for one in (entity, self.users[self.kept], owner, named) if one is not None]

    def _find_key(self, models: Sequence[ModelRows], name: str) -> Hashes | None:
        return next(
            (keys[self.kept] for one in models if (keys := one.find(name)) is not None), None
        )

    def check_anchor(self, anchor: ModelRows) -> bool:
        """Return whether the anchor predicts enough of the rows to be compared."""
        count = int((self.kept & ~anchor.accepted).sum())
        if not count:
            return True
        reason = f"rejects {format_count(count, 'row')} ({anchor.rejections.most_common(1)[0][0]})"
        if count > _MAX_ANCHOR_REJECTIONS * self.kept.sum():
            self.anchor_problem = f"it {reason}"
            return False
        self.notes.append(f"The anchor {reason}. It gets the stable model's predictions for them.")
        return True

    def build(self, title: str, models: Sequence[ModelRows], labels: Labels) -> ScoredRows:
        """Return the kept rows, given the candidate, stable and any anchor."""
        kept = self.kept
        self._check_class_shares(labels.values[kept & labels.known], models[1])  # noqa: PD011 - not pandas
        candidate, stable, *anchors = (model.select_scores(kept) for model in models)
        self._check_labels(labels, stable.predictions)
        anchor = None
        if anchors:
            pairs = zip(anchors[0], stable, strict=True)
            anchor = ModelScores(*(np.where(models[2].accepted[kept], *pair) for pair in pairs))
        times = None if self.times is None else self.times[kept]
        counts_days = self._check_span(times)
        keys = self._identify_rows(models[:2], mix_hashes(stable.hashes, candidate.hashes))
        groups, repeats = self._find_groups(models[:2], keys), self._count_repeats(keys, labels)
        segments = {name: self._find_segments(models[0], name) for name in self._job.segments}
        rows = ScoredRows(
            source=title,
            rows_read=len(kept),
            stable=stable,
            candidate=candidate,
            anchor=anchor,
            anchor_problem=self.anchor_problem,
            labels=labels.values[kept],  # noqa: PD011 - not pandas
            times=times,
            counts_days=counts_days,
            groups=groups if groups.any() else None,
            repeats=repeats,
            segments=segments,
            left_out=self._left_out,
            notes=tuple(dict.fromkeys(self.notes)),
        )
        table = rows.build_table(stable)
        warnings = [check_approved_only(table), self._is_unproven and check_memorized(table)]
        warnings += self._check_validity(table, models[:2])
        return replace(
            rows,
            notes=(*(f"Warning: {one}" for one in warnings if one), *rows.notes),
            against_safe=tuple(self._against_safe),
            against_harm=tuple(self._against_harm),
        )

    def _check_validity(self, table: PairTable, models: Sequence[ModelRows]) -> Iterator[str]:
        """Distrust the rows for their flaws. If only stable has decayed, yield a warning."""
        new, old = (read_objective(one.package) for one in models)
        objective = convert_objective(old, has_probabilities=not np.isnan(table.confidences).any())
        for flaw in list_flaws(table, replace(objective, quantile=old.quantile or new.quantile)):
            if flaw.is_of_stable:
                yield flaw.describe()
            else:
                (self.prevent_verdict if flaw.hides_gain else self._against_safe.append)(
                    flaw.describe()
                )

    def _check_span(self, times: NDArray[np.float64] | None) -> bool:
        """Return whether days are units of evidence, or else note what the traffic covers."""
        if not self.is_traffic or times is None or not len(times) or np.ptp(times) >= DAY:
            return True
        seconds = float(np.ptp(times))
        unit, length = ("hour", HOUR) if seconds >= HOUR else ("minute", 60)
        self.notes.append(
            f"The rows cover {format_count(max(round(seconds / length), 1), unit)} of one day, so"
            " they cannot show how the models compare on other days."
        )
        return False

    def _date_source(self, model: ModelRows) -> float:
        """Return when the model, or another one with the same source data, already existed."""
        job, raw = self._job, read_data_lineage(model.package).get("raw")
        digests = {model.package.digest}
        if model.project and raw:
            others = filter(None, (job.stable, job.anchor))
            digests |= {one.digest for one in others if read_data_lineage(one).get("raw") == raw}
        known = (
            pd.Timestamp(at).timestamp() for key, at in job.existed_at.items() if key in digests
        )
        return min(known, default=np.inf)

    def _check_labels(self, labels: Labels, predictions: Values) -> None:
        if count := int(labels.unknown[self.kept].sum()):
            text = f"The label of {format_count(count, 'row')} is not {labels.expected}"
            if problem := labels.describe_renamed(predictions, self.kept):
                self.prevent_verdict(f"{text}, and {problem}. Correct these labels.")
            else:
                self.notes.append(f"{text}. The gates leave out these errors of both models.")
        if count := int(labels.invalid[self.kept].sum()):
            text = (
                f"The label of {format_count(count, 'row')} is not {labels.expected}, and counts"
                " as missing. Correct these labels."
            )
            is_rare = count <= _MAX_INVALID_LABELS * labels.known[self.kept].sum()
            (self.notes.append if is_rare else self.prevent_verdict)(text)

    def _check_class_shares(self, labels: Values, stable: ModelRows) -> None:
        """Add only a note, because the training rows may be the ones that were resampled."""
        contract = stable.package.contract
        sketch = stable.package.profile.columns.get(contract.target)
        if sketch is None or not sketch.count or len(labels) < _MIN_FOR_SHARES:
            return
        if not isinstance(sketch, NumberSketch):
            shares = {name: count / sketch.count for name, count in sketch.categories.items()}
        else:
            shares = {"1": sketch.mean} if set(contract.classes) == {"0", "1"} else {}
        counts, noise = Counter(labels.tolist()), 10 / min(len(labels), sketch.count)
        for name in filter(shares.__contains__, contract.classes):
            low, high = sorted((share := counts[name] / len(labels), shares[name]))
            if high - low > noise and high * (1 - low) > _MAX_ODDS_RATIO * low * (1 - high):
                self.notes.append(
                    f"Class {name!r} has {share:.1%} of these labels, but {shares[name]:.1%} in the"
                    " stable model's data. If the rows were selected by their outcome, the result"
                    " does not apply to live traffic."
                )
                return

    def _find_segments(self, candidate: ModelRows, name: str) -> Values:
        if (names := candidate.find(f"segment:{name}")) is not None:
            return names[self.kept]
        self.notes.append(f"The rows or the candidate lack the segment column {name!r}.")
        return np.full(self.kept.sum(), "", dtype=object)

    def _identify_rows(self, models: Sequence[ModelRows], inputs: Hashes) -> Hashes:
        """Return keys that are equal for copies of a row, or 0 if copies cannot be recognized."""
        timed = [one.matcher.record.timed_repeats for one in models if not self.is_traffic]
        if any(map(_has_many_inputs, models)) or _is_multiplied(inputs):
            return inputs
        if self.times is not None and any(x is not None and x <= MAX_REPEATS for x in timed):
            return mix_hashes(inputs, self.times[self.kept].view(np.uint64))
        if not any(keys.any() for keys in self._list_keys(models)) and find_repeated(inputs).any():
            self.notes.append(
                "Rows with equal inputs count as independent, because the models have few distinct"
                " inputs. Set `entity` in the project file to recognize copies."
            )
        return np.zeros_like(inputs)

    def _count_repeats(self, keys: Hashes, labels: Labels) -> float:
        """Return `ScoredRows.repeats`. Rows with different labels are no copies."""
        is_labelled = labels.known[self.kept]
        is_shared = is_labelled & (keys > 0) & find_repeated(keys)
        shared = {"key": keys[is_shared], "label": labels.values[self.kept][is_shared]}  # noqa: PD011 - not pandas
        rows, copies = int(is_labelled.sum()), int(pd.DataFrame(shared).duplicated().sum())
        if (repeats := rows / max(rows - copies, 1)) < FEW_REPEATS:
            return 0.0
        self.notes.append(f"{copies:,} of the {rows:,} labelled rows are copies, which count once.")
        return round(repeats, 2)

    def _find_groups(self, models: Sequence[ModelRows], groups: Hashes) -> Hashes:
        for keys in self._list_keys(models):
            groups = np.where((keys > 0) & find_repeated(keys), keys, groups)
        return np.where(find_repeated(groups), groups, np.uint64(0))


def _is_multiplied(inputs: Hashes) -> bool:
    """Return whether the table consists of several copies of the same rows."""
    counts = np.unique(inputs, return_counts=True)[1]
    return len(counts) >= _MIN_MULTIPLES and bool(np.gcd.reduce(counts) > 1)


def _has_many_inputs(model: ModelRows) -> bool:
    """Return whether two rows with equal inputs are more likely copies than a coincidence."""
    if (repeats := model.matcher.record.repeats) is not None:
        return repeats <= 0.5  # noqa: PLR2004 - most rows are unique
    profile, combinations = model.package.profile, 1.0
    for column in model.package.contract.input.columns:
        sketch = profile.columns[column.name]
        if not isinstance(sketch, NumberSketch):
            combinations *= len(sketch.categories) or profile.rows
        elif sketch.count:
            combinations *= len({sketch.quantile(share / 100) for share in range(101)})
    return profile.rows <= MAX_REPEATS * combinations


def suggest_time(schema: pa.Schema, read: ReadColumn) -> Iterator[str]:
    """Yield a note on the first column that has a time in most rows."""
    names = [one.name for one in schema if pa.types.is_temporal(one.type) or is_time_name(one.name)]
    for name in (name for name in names if not is_fixed_name(name)):
        with suppress(DataError):
            cells = read(name, ColumnType.TIMESTAMP).values  # noqa: PD011 - not pandas
            if 2 * cells.null_count < len(cells):
                yield (
                    f"Rows of the same day count as independent. If {name!r} has each row's time,"
                    " name it with --time."
                )
                return


def suggest_group(schema: pa.Schema, read: ReadColumn) -> Iterator[str]:
    """Yield a note on the first column that has repeated identifiers."""
    for name in filter(is_group_name, schema.names):
        with suppress(DataError):
            cells = read(name, ColumnType.STRING).values.drop_null()  # noqa: PD011 - not pandas
            if looks_like_group(name, count := pc.count_distinct(cells).as_py(), len(cells)):
                yield (
                    f"Rows with the same {name!r} ({count:,} values) count as independent. If they"
                    " are related, name the column with --group."
                )
                return
