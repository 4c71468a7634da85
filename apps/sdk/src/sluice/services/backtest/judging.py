"""Judges scored rows as the operator will, counts the submission, and stores the sums."""

from collections.abc import Iterator
from dataclasses import dataclass, replace
from datetime import datetime, timedelta
from functools import cache, partial
from hashlib import sha256
from typing import Final

import pandas as pd
from sluice_base.masking import hide_passwords
from sluice_components.backtest.scored_rows import ScoredRows
from sluice_core.api.metric import TALLY_METRICS
from sluice_core.api.v1alpha1 import Metric, MirrorStep, Spec, Step, Strategy, StrategyType
from sluice_core.backtest import BACKTEST, Backtest, BacktestSums, RefitCheck, RefitResult
from sluice_core.phase import Phase
from sluice_core.tally import TallyQuery
from sluice_core.types import ModelComparison, Revision, Verdict
from sluice_judge.explain.losses import choose_gate, explain_table
from sluice_judge.explain.result import Explanation
from sluice_judge.outcome import TRADE_OFF
from sluice_judge.pairs.findings import list_pair_figures
from sluice_judge.pairs.rows import is_present
from sluice_judge.segments import list_columns
from sluice_ledger.audit import AuditEvent, AuditKind
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import DocumentKey, DocumentKind
from sluice_operator.rollout.backtest import (
    UNTRUSTED,
    describe_gate,
    find_required_gates,
    judge_backtest,
    list_backtest_gates,
    summarize_backtest,
)
from sluice_operator.rollout.builtin_gates import add_builtin_gates
from sluice_operator.rollout.gate_defaults import fill_gate_defaults
from sluice_operator.rollout.gates import get_gate_state
from sluice_operator.rollout.queries import build_tally_query
from sluice_operator.rollout.segment_columns import assign_columns
from sluice_operator.rollout.status import Status

from sluice.services.backtest.result import BacktestGate, BacktestResult, format_left_out
from sluice.services.backtest.submissions import (
    RowSet,
    Submission,
    read_submissions,
    skip_if_untrusted,
    write_submissions,
)

_EFFECTS: Final = {
    Verdict.SAFE.value: "Its rollout needs no new labels, but still has its shadow and guardrails.",
    Verdict.HARM.value: "Its rollout ends with a rollback.",
    TRADE_OFF: "Its rollout pauses until a user accepts the trade-off.",
    Verdict.INCONCLUSIVE.value: "This result does not shorten its rollout.",
}
_ROUTINE: Final = (
    "Its rollout needs no new labels, unless a policy requires a proof for each model."
)
_NO_STEP: Final = (
    "Rollouts ignore this result. To use it, add the step `- backtest: {}` before a mirror step in"
    " spec.strategy.steps."
)
_SHADOW: Final = Step(mirror=MirrorStep(percent=100))


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial:
    """A rollout at its start, with the gates that the operator would use."""

    spec: Spec
    status: Status
    stable: Revision
    candidate: Revision
    """Both have the digest of their package."""
    now: datetime
    is_governed: bool = False
    namespace: str = ""
    refit: RefitCheck | None = None

    def complete(self, comparison: ModelComparison) -> "Trial":
        """Add the built-in gates of a shadow, and choose the segment columns."""
        own, running = self.spec.strategy, self.status.candidate
        strategy = Strategy(type=StrategyType.SHADOW, steps=(_SHADOW, *own.plan))
        spec = self.spec if own.backtest else self.spec.model_copy(update={"strategy": strategy})
        metrics, objective = {*TALLY_METRICS}, comparison.objective
        spec = add_builtin_gates(
            spec, comparison.task, metrics, has_views=comparison.has_views, objective=objective
        )
        spec = fill_gate_defaults(spec, metrics)
        status = replace(
            self.status,
            phase=Phase.PREPARING,
            candidate=self.candidate,
            gates={},
            objective=objective,
            accepted=self.status.accepted if running and running.uri == self.candidate.uri else (),
        )
        return replace(self, spec=spec, status=assign_columns(spec, status, comparison, self.now))

    @property
    def maturity(self) -> timedelta:
        """The age from which all gates count a row."""
        declared = (one.labels.maturity for one in list_backtest_gates(self.spec) if one.labels)
        return max(declared, default=timedelta(0))

    @property
    def segments(self) -> tuple[str, ...]:
        """The columns by which any gate is judged."""
        states = self.status.gates.values()
        return tuple(sorted({name for one in states for name in list_columns(one.evidence)}))


def count_labels(rows: ScoredRows) -> int:
    """Return the number of rows with a label."""
    return int(is_present(rows.labels).sum())


def build_backtest(trial: Trial, rows: ScoredRows) -> Backtest:
    """Return what the operator needs to judge the rows as a first submission."""
    labels, anchor, left_out = (
        count_labels(rows),
        trial.status.anchor,
        format_left_out(rows.left_out),
    )
    empty = "no labelled row is left to test" + (f" ({left_out})" if left_out else "")
    return Backtest(
        at=trial.now,
        source=rows.source,
        stable=trial.stable.digest,
        anchor=anchor.name if anchor else "",
        anchor_problem=rows.anchor_problem,
        rows=len(rows.labels),
        labels=labels,
        maturity=trial.maturity.total_seconds(),
        notes=(*([f"Rows left out: {left_out}."] if left_out else []), *rows.notes),
        against_safe=rows.against_safe if labels else (empty,),
        against_harm=rows.against_harm,
        sums=tuple(_sum_rows(trial.spec, trial.status, rows)) if labels else (),
        refit=trial.refit,
    )


def submit(ledger: Ledger, trial: Trial, rows: ScoredRows, actor: str) -> BacktestResult:
    """Judge the rows. A result is returned and stored only after it is counted and logged.

    Raises:
        LedgerError: The ledger cannot be written.
        SpecError: A gate does not fit the models.
    """
    backtest, name = build_backtest(trial, rows), trial.status.deployment
    if not backtest.labels:
        result = replace(_judge(trial, rows, backtest), submission=0)
        return _store(ledger, trial, result, backtest, actor) if trial.refit else result
    known, why = RowSet(rows), _explain(trial, rows, backtest)
    backtest = replace(backtest, explanation=why.to_json() if why else "")
    new = Submission(
        id=_identify(trial, rows),
        at=trial.now,
        model=hide_passwords(trial.candidate.uri),
        candidate=trial.candidate.digest,
        stable=trial.stable.digest,
        stable_model=hide_passwords(trial.stable.uri),
        sketches=known.sketches,
        period=known.period,
    )

    def count(kind: DocumentKind, least: int) -> BacktestResult:
        while True:
            earlier, version = read_submissions(ledger, name, kind)
            new.number = max(least, known.find_number(new, earlier))
            result = judge(new.number)
            new.verdict = result.verdict
            new.summary = " ".join((f"{result.message}. Source: {rows.source}.", *backtest.notes))
            others = (one for one in earlier if one.id != new.id)
            if write_submissions(ledger, name, [*others, new], version, kind):
                return result

    @cache
    def judge(number: int) -> BacktestResult:
        return _judge(trial, rows, replace(backtest, submission=number))

    result = count(DocumentKind.BACKTEST, 1)
    with skip_if_untrusted():  # a training job can empty the first list, but not this one
        result = count(DocumentKind.TRUSTED_BACKTEST, result.submission)
    result = replace(result, why=None if result.verdict == Verdict.SAFE else why)
    return _store(ledger, trial, result, replace(backtest, submission=result.submission), actor)


def _explain(trial: Trial, rows: ScoredRows, backtest: Backtest) -> Explanation | None:
    """Return where the candidate is worse, unless it is Safe even as a first submission."""
    first, gates = _judge(trial, rows, backtest), list_backtest_gates(trial.spec)
    findings = [
        (one.metric, bool(one.concern) or one.verdict == Verdict.HARM) for one in first.gates
    ]
    at = choose_gate(findings)
    query = build_tally_query(gates[at], trial.status) if at >= 0 else None
    if query is None or first.verdict == Verdict.SAFE:
        return None
    segments = {name: one for name, one in rows.segments.items() if name not in rows.personal}
    table = replace(rows.build_table(rows.stable), segments=segments)
    # The positions of examples would be those among the tested rows, which no user can look up.
    found = explain_table(table, gates[at].metric, query, rows.inputs.items())
    return Explanation.from_json(found.to_json())


def _store(
    ledger: Ledger, trial: Trial, result: BacktestResult, backtest: Backtest, actor: str
) -> BacktestResult:
    ledger.append_audit([_build_event(trial, result, actor)])
    body, is_trusted = BACKTEST.dump_json(backtest).decode(), False
    key = partial(DocumentKey, deployment=trial.status.deployment, name=result.digest)
    with skip_if_untrusted():
        ledger.put_document(key(kind=DocumentKind.TRUSTED_BACKTEST), body)
        is_trusted = True
    ledger.put_document(key(kind=DocumentKind.BACKTEST), body)
    return _discount(result) if trial.is_governed and not is_trusted else result


def _discount(result: BacktestResult) -> BacktestResult:
    if result.effect in {_EFFECTS[Verdict.SAFE], _ROUTINE}:
        return replace(result, effect=f"This result does not shorten its rollout: {UNTRUSTED}.")
    return result


def _identify(trial: Trial, rows: ScoredRows) -> str:
    """Return a digest of the models and the labelled rows, in any order."""
    labelled = pd.util.hash_array(rows.candidate.hashes ^ pd.util.hash_array(rows.labels))
    return sha256(
        f"{trial.stable.digest}{trial.candidate.digest}{labelled.sum()}".encode()
    ).hexdigest()


def _build_event(trial: Trial, result: BacktestResult, actor: str) -> AuditEvent:
    kept = ("verdict", "candidate", "stable", "anchor", "source", "labels", "submission", "notes")
    return AuditEvent(
        id=f"{trial.status.deployment}/{result.digest}/{trial.now.isoformat()}",
        time=trial.now,
        kind=AuditKind.BACKTEST,
        actor=actor,
        namespace=trial.namespace,
        deployment=trial.status.deployment,
        digest=result.digest,
        data={key: getattr(result, key) for key in kept}
        | ({"refit": trial.refit.describe()} if trial.refit else {}),
    )


def _judge(trial: Trial, rows: ScoredRows, backtest: Backtest) -> BacktestResult:
    status = judge_backtest(trial.spec, trial.status, backtest)
    found = summarize_backtest(trial.spec, status)
    assert found is not None
    refit, effect = found.refit.result.value if found.refit else "", _EFFECTS[found.verdict]
    if (found.verdict, refit) == (Verdict.INCONCLUSIVE, RefitResult.ROUTINE):
        effect = _ROUTINE
    return BacktestResult(
        verdict=found.verdict,
        message=str(found.message),
        effect=effect if trial.spec.strategy.backtest else _NO_STEP,
        candidate=hide_passwords(trial.candidate.uri),
        digest=trial.candidate.digest,
        stable=hide_passwords(trial.stable.uri),
        anchor=hide_passwords(status.anchor.uri) if status.anchor else "",
        source=rows.source,
        rows=backtest.rows,
        labels=backtest.labels,
        left_out=dict(rows.left_out),
        submission=backtest.submission,
        gates=tuple(_list_gates(trial.spec, status)) if backtest.labels else (),
        notes=rows.notes,
        refit=refit,
    )


def _list_gates(spec: Spec, status: Status) -> Iterator[BacktestGate]:
    for gate in list_backtest_gates(spec):
        found = status.gates[gate.name].backtest
        assert found is not None
        figures = list_pair_figures(found.test, found.evidence)
        yield BacktestGate(
            name=gate.name,
            metric=gate.metric.value,
            verdict=found.evidence.verdict.value,
            concern=found.concern.value if found.concern else "",
            required=gate in find_required_gates(spec),
            stable={one.name: float(one.stable) for one in figures},
            candidate={one.name: float(one.candidate) for one in figures},
            message=describe_gate(found),
        )


def _sum_rows(spec: Spec, status: Status, rows: ScoredRows) -> Iterator[BacktestSums]:
    """Yield the sums for each gate on labelled pairs. They do not depend on the order of the rows.

    Raises:
        SpecError: A gate does not fit the models.
    """
    wanted: dict[tuple[str, TallyQuery], set[str]] = {}
    for gate in list_backtest_gates(spec):
        if query := build_tally_query(gate, status):
            columns = rows.segments.keys() & list_columns(get_gate_state(gate, status).evidence)
            wanted.setdefault((gate.metric, query), set()).update(columns)
            if gate.metric is Metric.DETECTION:  # an accepted trade-off needs the other variant
                other = replace(query, matches_flags=not query.matches_flags)
                wanted.setdefault((gate.metric, other), set()).update(columns)
    anchored = {gate.metric for gate in find_required_gates(spec)}
    stable, anchor = (
        rows.build_table(rows.stable),
        rows.anchor and rows.build_table(rows.anchor),
    )
    for (metric, query), columns in wanted.items():
        yield BacktestSums(
            metric=metric,
            query=query,
            stable=stable.tally(metric, query, columns),
            anchor=anchor.tally(metric, query) if anchor and metric in anchored else None,
        )
