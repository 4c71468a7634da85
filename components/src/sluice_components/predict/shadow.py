"""Runs a shadow candidate on a batch, so that it can be evaluated without live traffic.

All predictions are recorded as mirrored. Gates count them like mirrored requests, and the monitor
does not count them again.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from math import isnan
from typing import Final

import numpy as np
import pandas as pd
from sluice_core.text import format_count
from sluice_ledger.batch import digest_user
from sluice_ledger.errors import LedgerError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_ledger.records import Prediction, Target, canonical_text
from sluice_ledger.segments import ABSENT, MAX_COLUMNS, build_segment_key, read_segment_policy
from sluice_ledger.validation import MAX_CLASSES
from sluice_package.package import ModelPackage
from sluice_package.segments import (
    SegmentColumn,
    find_weight_column,
    list_definitions,
    read_segments,
)

from sluice_components.cell_hashes import Hashes, Mask, RowHasher, mix_hashes
from sluice_components.errors import DataError
from sluice_components.predict.errors import BatchError
from sluice_components.predict.job import BatchJob, Locations, ModelChoice
from sluice_components.predict.model import open_model
from sluice_components.predict.model_rows import ANCHOR, CANDIDATE, ModelRows
from sluice_components.predict.recorder import WRITE_ROWS, RowTagger
from sluice_components.predict.source import SourceRows
from sluice_components.predict.views import add_view_features
from sluice_components.table.declared import to_text

_GROUPS: Final = 2**16
"""Rows are recorded as if this many users had sent them, so that gates discount repeated rows."""
_MIN_ANCHOR_SHARE: Final = 0.9
_SAMPLE, _KEPT_BATCHES = 16, 400


@dataclass(kw_only=True)
class Shadow:
    """Runs the candidate of a deployment, and its anchor, on one batch."""

    job: BatchJob
    locations: Locations
    rows: SourceRows
    stable: ModelRows
    candidate: ModelChoice
    tagger: RowTagger
    has_text_classes: bool
    on_rows: Callable[[int], None]
    warnings: list[str] = field(default_factory=list)
    training_rows: int = 0
    """The rows that were left out, because a model has learned from them."""

    def record(self, now: float) -> int:
        """Predict the rows, and return the number of pairs recorded.

        Raises:
            BatchError: The rows allow no fair comparison. Nothing is recorded.
        """
        choice = self.job.model
        with ExitStack() as stack:
            ledger = stack.enter_context(self.locations.open_ledger(choice.namespace))
            candidate = self._open(CANDIDATE, self.candidate, stack)
            segments = self._list_segments(candidate.package, ledger)
            self._score(self.stable)
            self._score(candidate, segments)
            self._require_rows(candidate, 1.0)
            models = {choice.revision: self.stable, self.candidate.revision: candidate}
            if choice.anchor:
                anchor = self._score_anchor(choice.anchor, ledger, stack)
                models[name := f"{choice.anchor.revision}.anchor"] = anchor
                if len(classes := anchor.package.contract.classes) <= MAX_CLASSES:
                    target = Target(
                        deployment=choice.deployment,
                        revision=name,
                        classes=classes,
                        are_texts=self.has_text_classes,
                    )
                    ledger.declare_targets([target])
            keys = self._identify_rows(ledger)
            is_mirrored = self._find_unseen([*models.values()]) & (
                keys % 100 < choice.mirror_percent
            )
            for part in self._build_predictions(models, segments, keys, is_mirrored, now):
                ledger.append_predictions(part)
        return int(is_mirrored.sum())

    def _open(self, role: str, choice: ModelChoice, stack: ExitStack) -> ModelRows:
        _, package = stack.enter_context(open_model(choice, self.locations.tracking_uri))
        model, base = ModelRows(role, package), self.locations.base
        self.rows.require_columns(model.training.list_required(model.inputs), f"which {role} needs")
        self.rows = add_view_features(self.rows, self.job, model.training, base, stack)
        return model

    def _score(self, model: ModelRows, segments: Sequence[SegmentColumn] = ()) -> None:
        done = 0
        for count in model.score(self.rows, self.job.source, self.locations.base, segments):
            self.on_rows(done := done + count)
        if model is not self.stable:  # the batch reports those itself
            self.warnings += model.load_warnings

    def _require_rows(self, model: ModelRows, share: float) -> None:
        if (model.accepted & self.stable.accepted).sum() < share * self.stable.accepted.sum():
            reasons = model.rejections - self.stable.rejections
            raise BatchError(
                f"it rejects rows that the stable revision accepts: {', '.join(reasons)}",
                code="ShadowRejectedRows",
            )

    def _score_anchor(self, choice: ModelChoice, ledger: Ledger, stack: ExitStack) -> ModelRows:
        """Score the anchor, and report to the rollout whether that works."""
        problem = ""
        try:
            anchor = self._open(ANCHOR, choice, stack)
            self._score(anchor)
            self._require_rows(anchor, _MIN_ANCHOR_SHARE)
        except Exception as error:  # noqa: BLE001 - loading an old pickle can raise anything
            problem = (
                f"batches do not count, because the anchor {choice.revision} is unusable. Fix it"
                " and run the batch again. To drop it instead, run `sluice rollout backtest` on a"
                " labelled batch, and then `sluice rollout accept`."
                f" The cause: {describe_failure(error)}"
            )
            raise BatchError(problem, code="UnusableAnchor") from None
        finally:
            with suppress(LedgerError):  # the batch reports the problem too
                key = self._build_key(DocumentKind.ANCHOR_PROBLEM, self.candidate.revision)
                ledger.put_document(key, json.dumps(problem))
        if rejected := int((self.stable.accepted & ~anchor.accepted).sum()):
            self.warnings.append(
                f"the anchor rejects {format_count(rejected, 'row')}, on which the candidate is"
                " compared only with the stable model"
            )
        return anchor

    def _build_key(self, kind: DocumentKind, name: str) -> DocumentKey:
        return DocumentKey(kind=kind, deployment=self.job.model.deployment, name=name)

    def _list_segments(self, package: ModelPackage, ledger: Ledger) -> list[SegmentColumn]:
        """Return the candidate's weight and segment columns, and those that gates request."""
        declared, policy = read_segments(package), None
        with suppress(LedgerError):  # an outage is reported when the pairs are written
            policy = read_segment_policy(ledger, self.job.model.deployment, self.candidate.revision)
        names = {*(one.column for one in declared), *(policy.columns if policy else ())}
        known = list_definitions(package.contract, package.profile, declared)
        segments = [one for name, one in known.items() if name in names][:MAX_COLUMNS]
        return [*filter(None, [find_weight_column(package)]), *segments]

    def _find_unseen(self, models: Sequence[ModelRows]) -> Mask:
        """Return the rows that no model has learned from. A later date makes any row new."""
        accepted = unseen = self.stable.accepted
        doubts = list[str]()
        for model in models:
            later = model.matcher.find_later()
            among = accepted if later is None else accepted & ~later
            seen = model.matcher.find_seen(among, is_vouched=True)
            unseen = unseen & ~seen.mask
            doubts += [f"{model.role} {one}" for one in (*seen.suspicions, *seen.biases)]
            self.warnings += [
                f"{model.role} {one}; the shadow counts the rows as new, so score training rows"
                " only with --no-record"
                for one in seen.unknown[:1]
            ]
        self.training_rows = int((accepted & ~unseen).sum())
        if doubts or (self.training_rows and not unseen.any()):
            raise BatchError(
                f"{doubts[0] if doubts else 'the models have learned from all of its rows'}; score"
                " newer rows, or set `time` in the project so that a later date marks a row as new",
                code="NoUnseenRows",
            )
        return unseen

    def _identify_rows(self, ledger: Ledger) -> Hashes:
        """Return a hash of each row's person, ID or inputs, which is the same in every batch."""
        inputs = self.stable.select_scores(np.ones_like(self.stable.accepted)).hashes
        # Different people can have equal inputs.
        earlier = pd.Series(inputs).groupby(inputs).cumcount()
        keys = mix_hashes(inputs, np.asarray(earlier, dtype=np.uint64))
        self._note_challenger(ledger, keys)
        ids = [one for one in map(self.stable.find, ("entity", "owner")) if one is not None]
        if name := self.job.subject:
            cells = (RowHasher({name: to_text(one[name])}, len(one)) for one in self.rows.pieces)
            ids.append(np.concatenate([one.hash_keys([name]) for one in cells]))
        for hashes in ids:
            # The reserve of a project is chosen by the same IDs.
            keys = np.where(hashes > 0, mix_hashes(hashes, np.ones_like(hashes)), keys)
        if not ids:
            self.warnings.append(
                "the shadow recognizes a repeated row only by its inputs; if the same people appear"
                " in several batches, pass their ID as --subject-column"
            )
        return keys

    def _note_challenger(self, ledger: Ledger, keys: Hashes) -> None:
        """Store a few bits of the smallest hashes, and warn if other candidates had the same."""
        key, name = self._build_key(DocumentKind.CHALLENGERS, "batches"), self.candidate.revision
        sample = (np.sort(keys)[:_SAMPLE] % 2**20).tolist()
        with suppress(LedgerError):  # only a warning depends on it
            stored = ledger.get_document(key)
            batches = json.loads(stored.body) if stored else []
            same = {by for by, other in batches if 4 * len({*sample} & {*other}) >= len(sample)}
            if earlier := len(same - {name}):
                self.warnings.append(
                    "many of these rows have already been used for"
                    f" {format_count(earlier, 'other candidate')}."
                    " With the same labels, each is another chance to pass by luck; use newer"
                    " labels, or `sluice rollout backtest`, which allows for repeated attempts"
                )
            if [name, sample] not in batches:
                ledger.put_document(key, json.dumps([*batches, [name, sample]][-_KEPT_BATCHES:]))

    def _build_predictions(
        self,
        models: dict[str, ModelRows],
        segments: Sequence[SegmentColumn],
        keys: Hashes,
        is_mirrored: Mask,
        now: float,
    ) -> Iterator[list[Prediction]]:
        """Yield the writes in hash order, so that the first ones represent the whole batch."""
        tested, rows = self.candidate.revision, np.flatnonzero(is_mirrored)
        rows = rows[np.argsort(mix_hashes(keys[rows], rows.astype(np.uint64)))]
        every = np.ones_like(is_mirrored)
        sides = [(name, one.accepted, one.select_scores(every)) for name, one in models.items()]
        tags = {
            build_segment_key(tested, one.tag): models[tested].find(f"segment:{one.tag}")
            for one in segments
        }

        def tag(row: int) -> dict[str, str] | None:
            return {key: ABSENT if one is None else one[row] for key, one in tags.items()} or None

        size = WRITE_ROWS // len(models)  # all predictions of a row are in one write
        for start in range(0, len(rows), size):
            yield [
                Prediction(
                    request_id=self.tagger.name_request(row + 1),
                    row=0,
                    deployment=self.job.model.deployment,
                    revision=name,
                    prediction=canonical_text(scores.predictions.item(row)),
                    confidence=None if isnan(sure := scores.confidences.item(row)) else sure,
                    mirrored=True,
                    at=now,
                    segments=tag(row) if name == tested else None,
                    subject=_name_group(keys.item(row)) if name == tested else None,
                )
                for row in rows[start : start + size].tolist()
                for name, accepted, scores in sides
                if accepted[row]
            ]


def _name_group(key: int) -> str:
    return digest_user(f"sluice:batch-group:{key // 100 % _GROUPS}")


def describe_failure(error: Exception) -> str:
    """Return the message of an error, without any values of the rows."""
    return error.without_data if isinstance(error, DataError) else str(error)
