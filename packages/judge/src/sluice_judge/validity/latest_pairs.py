"""Keeps the latest pairs of a shadow as a table, so that it gets the checks of a table."""

from collections import Counter, deque
from typing import Any, Final

import numpy as np
from sluice_core.tally import ModelObjective, TallyQuery

from sluice_judge.pair_evidence import READING_CONCERNS, Concern
from sluice_judge.pairs.reader import MAX_PAGES, ReadPage
from sluice_judge.pairs.rows import PairPage, compute_scores, is_comparable, is_present, rank_values
from sluice_judge.pairs.unit_keys import DAY_SECONDS
from sluice_judge.policy import AMOUNT
from sluice_judge.tables import PairTable
from sluice_judge.validity.flaws import Flaw, list_flaws
from sluice_judge.validity.rows import (
    SAMPLE_ROWS,
    LabelledRows,
    count_distinct,
    mix_keys,
    split_models,
)

_Row = tuple[Any, ...]
"""The day, the label, both predictions, and both confidences or -1."""
_MIN_GAP_ROWS: Final = 100
_STALE_SHARE: Final = 0.05
"""The checks run again once this share of the rows has changed, or any row if they found a flaw."""


class LatestPairs:
    """The latest labelled pairs with their corrections, and the latest pairs of any kind."""

    def __init__(self, since: int, objective: ModelObjective) -> None:
        self._since = self._position = since
        self._objective = objective
        self._labelled, self._replaced, self._newest = (
            deque[_Row](maxlen=SAMPLE_ROWS) for _ in range(3)
        )
        self._labels = self._changes = 0
        self._labelled_days = set[int]()
        self._flaws: tuple[Flaw, ...] = ()
        self.repeats = self.ranking_loss = 0.0
        """See `Tally` for both."""

    def read(self, read: ReadPage) -> bool:
        """Add the next changes of the pair log, and return whether it has more."""
        for _ in range(MAX_PAGES):
            page = read(self._position, self._since)
            self._position = page.cursor
            self._add(page)
            if not page.has_more:
                break
        tolerated = 0 if self._flaws else _STALE_SHARE * len(self._labelled)
        if self._changes > tolerated and not page.has_more:
            self._check()
        return page.has_more

    def list_concerns(self, *, checks_fit: bool) -> list[Concern]:
        """Return the concerns. Sluice has recorded stable's outputs, so its decay is none."""
        found = (one.concern for one in self._flaws if not one.is_of_stable)
        return [one for one in found if checks_fit or one not in READING_CONCERNS]

    def _add(self, page: PairPage) -> None:
        days, is_labelled = page.times // DAY_SECONDS, is_present(page.labels)
        is_replaced, outputs = (
            is_present(page.previous_labels),
            (
                *page.predictions,
                *np.nan_to_num(page.confidences, nan=-1.0),
            ),
        )
        for rows, labels, is_kept in (
            (self._labelled, page.labels, is_labelled),
            (self._replaced, page.previous_labels, is_replaced),
            (self._newest, page.labels, page.is_new & ~is_labelled),
        ):
            columns = (one[is_kept][-SAMPLE_ROWS:].tolist() for one in (days, labels, *outputs))
            rows.extend(zip(*columns, strict=True))
        self._labelled_days.update(np.unique(days[is_labelled]).tolist())
        self._labels += int(is_labelled.sum() - is_replaced.sum())
        self._changes += len(days)

    def _check(self) -> None:
        labelled = [*(Counter(self._labelled) - Counter(self._replaced)).elements()]
        gaps = [one for one in self._newest if one[0] not in self._labelled_days]
        self._changes = 0
        if not labelled:
            return
        days, labels, *outputs = zip(*labelled, *gaps * (len(gaps) >= _MIN_GAP_ROWS), strict=True)
        kind = float if self._objective.goal == AMOUNT else object
        confidences = np.array(outputs[2:])
        table = PairTable(
            labels=np.array(labels, dtype=kind),
            predictions=np.array(outputs[:2], dtype=kind),
            confidences=np.where(confidences < 0, np.nan, confidences),
            hashes=mix_keys(np.arange(len(days), dtype=np.uint64)),
            times=np.array(days, dtype=float) * DAY_SECONDS,
        )
        table = table.select(np.logical_and(*is_present(table.predictions)))
        models = split_models(table, np.flatnonzero(is_comparable(table.labels)))
        distinct = count_distinct(models)
        if self._objective.has_probabilities:
            self.ranking_loss = _compare_rankings(models, self._objective.positive)
        self.repeats = round(self._labels / distinct, 2) if distinct else float(bool(self.repeats))
        self._flaws = tuple(list_flaws(table, self._objective, counts_days=False))


def _compare_rankings(models: list[LabelledRows], positive: str | None) -> float:
    """Return stable's ROC AUC minus the candidate's. See `pairs.losses.Ranking`."""
    is_positive, query = models[0].labels == positive, TallyQuery(positive=positive)
    if is_positive.all() or not is_positive.any():
        return 0.0
    old, new = (rank_values(compute_scores(query, *one[1:]))[is_positive] for one in models)
    return round(float(np.mean(old - new) / (1 - is_positive.mean())), 6)
