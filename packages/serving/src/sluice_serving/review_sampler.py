"""Samples rows for human review at a bounded rate, only while a review policy exists."""

import threading
from bisect import bisect_right
from collections import deque
from itertools import accumulate
from math import isfinite

import numpy as np
from sluice_ledger.monitoring import ReviewReason, ReviewRow
from sluice_ledger.records import canonical_text
from sluice_package.profile import Profile
from sluice_package.reference import Reference
from sluice_package.review_policy import REASONS, ReviewPolicy, ReviewSelector, SelectedRow

from sluice_serving.recorder import AnsweredRequest, RevisionLabels
from sluice_serving.traffic_batch import TrafficBatch

ROWS_PER_SECOND = 1 / 60
"""The rate limit per reason. Over a day, this is more than one person can label."""
BURST_ROWS = 100
MAX_INPUT_CHARACTERS = 16 << 10
"""A row with longer inputs is not kept."""


class ReviewSampler:
    """Selects rows in one thread, and hands them to another."""

    def __init__(self, labels: RevisionLabels, reference: Reference, profile: Profile) -> None:
        self._labels = labels
        self._reference = reference
        self._profile = profile
        self._policy: ReviewPolicy | None = None
        self._selector: ReviewSelector | None = None
        self._tokens = dict.fromkeys(REASONS, float(BURST_ROWS))
        self._sampled_at = 0.0
        self._rows: deque[ReviewRow] = deque(maxlen=BURST_ROWS * len(REASONS))
        self._lock = threading.Lock()

    def set_policy(self, policy: ReviewPolicy | None) -> None:
        """Set the review policy. None also discards the pending rows."""
        with self._lock:
            if policy is None:
                self._selector = None
                self._rows.clear()
            elif policy != self._policy:
                rng = np.random.default_rng()
                self._selector = ReviewSelector(policy, self._reference, self._profile, rng)
            self._policy = policy

    def sample(self, batch: TrafficBatch, now: float) -> None:
        """Select rows of the batch for review. `now` is a monotonic time."""
        with self._lock:
            if self._selector is None or not batch.values:
                return
            earned, self._sampled_at = (now - self._sampled_at) * ROWS_PER_SECOND, now
            self._tokens = {why: min(n + earned, BURST_ROWS) for why, n in self._tokens.items()}
            limits = {reason: int(tokens) for reason, tokens in self._tokens.items()}
            starts = [0, *accumulate(len(one.answer.predictions) for one in batch.requests)]
            for selected in self._selector.select(batch.inputs, batch.confidences, limits):
                self._tokens[selected.reason] -= 1
                if len(selected.inputs) <= MAX_INPUT_CHARACTERS:
                    at = bisect_right(starts, selected.position) - 1
                    row = selected.position - starts[at]
                    self._rows.append(self._build_row(batch.requests[at], row, selected))

    def take(self) -> list[ReviewRow]:
        """Remove and return the pending rows. After an overflow, only the newest remain."""
        with self._lock:
            rows = list(self._rows)
            self._rows.clear()
        return rows

    def _build_row(self, answered: AnsweredRequest, row: int, selected: SelectedRow) -> ReviewRow:
        confidences = answered.answer.confidences
        request_id, place, _ = answered.identify(row)
        return ReviewRow(
            request_id=request_id,
            row=place,
            deployment=self._labels.deployment,
            revision=self._labels.revision,
            inputs=selected.inputs,
            prediction=canonical_text(answered.answer.predictions[row]),
            confidence=confidences[row] if confidences and isfinite(confidences[row]) else None,
            reason=ReviewReason(selected.reason),
            at=answered.at,
        )
