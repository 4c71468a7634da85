"""Reads the rows that explain an alarm. They are read again each time, and never stored."""

import logging
from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Any, Final

from sluice_core.api.modelmonitor import Signal
from sluice_ledger.errors import LedgerError, StoreError
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import LabelledAnswer, LabelledPage
from sluice_package.reference import Reference

from sluice_monitor.assessment import Assessment
from sluice_monitor.diagnosis import Diagnosis, describe_new_categories, list_public, rank_by_effect
from sluice_monitor.performance.history import MIN_ROWS
from sluice_monitor.state import MonitorState

RENEWAL_SHARE: Final = 0.2
"""The rows are read again once this share of them is new."""
_GAIN: Final = "to measure the effect of each input, and to find the affected rows."
NOT_RECORDED: Final = f"Set spec.recording {_GAIN}"
NOT_ALLOWED: Final = f"Give the monitor's ledger token the scope `explain` {_GAIN}"
TOO_FEW: Final = f"At least {MIN_ROWS} of these labelled rows need recorded inputs {_GAIN}"
NO_CAUSE: Final = "The overall error of the latest labels shows no cause, or whether to retrain."
FAILED: Final = "The search for the cause failed. See the monitor's log."

_log = logging.getLogger(__name__)


class DiagnosisReader:
    """Explains the alarms of one revision. `add_to` may raise a `StoreError`."""

    def __init__(self, ledger: Ledger, name: str, state: MonitorState) -> None:
        self._ledger, self._name, self._state = ledger, name, state
        self._explained: tuple[tuple[str, ...], dict[str, float]] = (), {}
        self._subject: object = None
        self._labels = self._rows = 0

    def add_to(self, found: Assessment, reference: Reference) -> Assessment:
        """Return the assessment with its diagnosis, if it has decay or input drift."""
        signals = {one.signal: one.alarm for one in found.findings}
        columns = list_public(reference, found.inputs)
        if signals.get(Signal.DECAY):
            try:
                texts, shares = self._explain(found, reference)
            except StoreError:
                raise
            except Exception:  # noqa: BLE001 - an alarm must not depend on its explanation
                _log.exception("%s: cannot explain the decay", self._name)
                texts, shares = (FAILED,), {}
        elif signals.get(Signal.INPUT_DRIFT):
            shares, texts = {}, ("Only labels can show whether retraining would help.",)
            if signals.get(Signal.DECAY) is False:
                texts = ("The labels so far prove no decay, so they give no reason to retrain.",)
        else:
            return found
        new = describe_new_categories([one for one in columns if one.name not in shares])
        return replace(rank_by_effect(found, shares), diagnosis=(*new, *(texts or [NO_CAUSE])))

    def _explain(
        self, found: Assessment, reference: Reference
    ) -> tuple[tuple[str, ...], dict[str, float]]:
        state, performance = self._state, self._state.performance
        alarm, labels = performance.decay.alarm, performance.labels
        subject = alarm, state.corrected_up_to, {one.name for one in found.inputs if one.alarm}
        is_fresh = abs(labels.count - self._labels) <= RENEWAL_SHARE * self._rows
        if reference.performance is None or (subject == self._subject and is_fresh):
            return self._explained
        latest = [one for one in self._read_latest() if one.at >= (alarm.since if alarm else 0)]
        rows = len(latest)
        answers, recorded, note = self._join_inputs(latest)
        if not answers:
            return (), {}
        effects = labels.groups.compute_effects(labels.history.select_latest(rows))
        texts, shares = Diagnosis(
            reference=reference,
            holdout=reference.performance,
            answers=answers,
            columns=list_public(reference, found.inputs),
            recorded=recorded,
            new_categories=state.drift.shared_categories,
            design_effect=float(effects[:, 0].max(initial=labels.repeats)),
        ).explain()
        self._explained = (*texts, note) if texts and note else texts, shares
        self._subject, self._labels, self._rows = subject, labels.count, rows
        return self._explained

    def _read_latest(self) -> Iterator[LabelledAnswer]:
        """Yield the latest labels that the monitor has counted, if they are a random sample."""
        for revision, recent in self._state.recent_labels.items():
            page = LabelledPage(answers=(), cursor=recent.start, has_more=True)
            while page.has_more and page.cursor < self._state.label_cursors[revision]:
                page = self._ledger.read_labelled(self._name, revision, page.cursor)
                yield from (one for one in page.answers if not one.is_selected)

    def _join_inputs(
        self, answers: Sequence[LabelledAnswer]
    ) -> tuple[Sequence[LabelledAnswer], dict[str, list[Any]], str]:
        """Return the labels that have inputs and these inputs, or all labels and a remedy."""
        if self._state.server:
            return answers, {}, ""  # only the servers of model packages record inputs
        if not (recording := self._ledger.read_recording(self._name)).rows:
            return answers, {}, TOO_FEW if recording.policy else NOT_RECORDED
        by_key = {one.key: one for one in answers}
        try:
            blocks = self._ledger.find_inputs(self._name, [*by_key])
        except LedgerError as error:
            if error.code != "Forbidden":
                raise
            return answers, {}, NOT_ALLOWED
        joined = [
            by_key[key] for one in blocks for key in zip(one.request_ids, one.rows, strict=True)
        ]
        if len(joined) < MIN_ROWS:
            return answers, {}, TOO_FEW
        names = set(blocks[0].columns).intersection(*(one.columns for one in blocks))
        return joined, {n: [v for one in blocks for v in one.columns[n]] for n in names}, ""
