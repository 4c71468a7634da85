"""What goes wrong with a namespace's labels: they are too late, or their import fails."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final

from pydantic import BaseModel

from sluice_ledger.aggregate.commit_rows import UnmatchedLabel
from sluice_ledger.batch import BatchResult, RecordBatch
from sluice_ledger.interface import Ledger
from sluice_ledger.monitoring import IMPORT_FAILURES, NO_DEPLOYMENT, DocumentKey, DocumentKind
from sluice_ledger.namespaces import SEPARATOR, qualify
from sluice_ledger.own_documents import Model, load_document, parse_document, save_document
from sluice_ledger.sampling import MIN_PROBES, PROBE_RATE, select_probes
from sluice_ledger.snapshot import Execute

_DAY: Final = 86_400
_LONGEST_RUN: Final = 3600
"""Seconds after which an import without a result is reported."""
_REPORTED_DAYS: Final = 3
"""How long a problem is reported after it last occurred."""
_ARRIVALS, _FAILURES = (
    DocumentKey(kind=kind, deployment=NO_DEPLOYMENT, name=name)
    for kind, name in (
        (DocumentKind.LATE_LABELS, "days"),
        (DocumentKind.LABEL_IMPORT, IMPORT_FAILURES),
    )
)


class LabelCounts(BaseModel):
    """New labels, and those that match nothing in a ledger whose predictions have expired."""

    new: int = 0
    late: int = 0
    probes: int = 0
    """The late probes of sampled deployments, whose other late labels cannot be recognized."""

    def add(self, other: "LabelCounts") -> None:
        """Add the other counts to these."""
        self.new += other.new
        self.late += other.late
        self.probes += other.probes


class _Arrivals(BaseModel):
    days: dict[int, LabelCounts] = {}


class _Failures(BaseModel):
    imports: dict[str, tuple[float, str]] = {}
    deployments: dict[str, str] = {}
    """The deployment of each import that concerns only one."""
    started: dict[str, tuple[float, str]] = {}
    """The unfinished runs, each with the time from which it is a problem."""


def count_arrivals(
    execute: Execute,
    outcomes: Iterable[tuple[RecordBatch, BatchResult]],
    unmatched: Mapping[UnmatchedLabel, int],
    now: float,
    is_sampled: Callable[[str], bool] = lambda _: False,
) -> None:
    """Add a commit to the daily counts, which begin with the first late label.

    Args:
        execute: The commit's transaction.
        outcomes: Its batches and their results.
        unmatched: See `Aggregator.unmatched`.
        now: The time, in seconds since the epoch.
        is_sampled: Whether the labels of a scope may refer to predictions outside the sample.
    """
    changes, has_expired = defaultdict[str, LabelCounts](LabelCounts), False
    for batch, result in outcomes:
        if batch.labels and result.new:
            changes[batch.namespace].new += result.new
            has_expired |= bool(result.retention_days)
    for (namespace, request, scope), count in unmatched.items():
        if count > 0 and not has_expired:
            continue
        if not is_sampled(scope):
            changes[namespace].late += count
        elif select_probes([request.partition(SEPARATOR)[2] or request]):
            changes[namespace].probes += count
    for namespace, change in changes.items():
        _add_to_day(execute, namespace, change, now)


def _add_to_day(execute: Execute, namespace: str, change: LabelCounts, now: float) -> None:
    is_early = min(change.late, change.probes) < 0
    # The sender of an early label may have omitted the namespace.
    for owner in dict.fromkeys((namespace, "" if is_early else namespace)):
        key = replace(_ARRIVALS, deployment=qualify(owner, NO_DEPLOYMENT))
        days = _select_recent(load_document(execute, key, _Arrivals), now)
        if days or max(change.late, change.probes) > 0:
            days.setdefault(int(now // _DAY), LabelCounts()).add(change)
            save_document(execute, key, _Arrivals(days=days), now)
            break


def read_arrivals(ledger: Ledger, now: float) -> LabelCounts:
    """Return the counts of the last three days. `late` includes the estimate from `probes`."""
    total = LabelCounts()
    for arrivals in _read_shared(ledger, _ARRIVALS, _Arrivals):
        for counts in _select_recent(arrivals, now).values():
            total.add(counts)
    if total.probes < MIN_PROBES:  # a single straggler must not count as a hundred
        total.probes = 0
    total.late = min(total.late + round(total.probes / PROBE_RATE), total.new)
    return total


def report_import(
    ledger: Ledger, name: str, problem: str, now: float, only: str = "", *, is_start: bool = False
) -> None:
    """Record why an import has failed. An empty `problem` clears all names with this prefix.

    `only` is the affected deployment. By default, all deployments of the namespace report it.

    A killed run cannot report anything. With `is_start`, a problem is therefore reported only if no
    result follows within an hour or before the next start, and an empty one withdraws only that.
    """
    while True:
        stored = ledger.get_document(_FAILURES)
        before = parse_document(_Failures, stored.body if stored else None)
        after = {
            key: one
            for key, one in before.imports.items()
            if (is_start or not key.startswith(name)) and _is_recent(one[0], now)
        }
        started = {key: one for key, one in before.started.items() if _is_recent(one[0], now)}
        was_killed = started.pop(name, None)
        if problem and is_start:
            started[name] = now + _LONGEST_RUN, problem
        if problem and (was_killed or not is_start):
            after[name] = now, problem
        owners = before.deployments | {name: only}
        owners = {key: owners[key] for key in after | started if owners.get(key)}
        new = _Failures(imports=after, deployments=owners, started=started)
        body, version = new.model_dump_json(), stored.version if stored else 0
        if new == before or ledger.put_document(_FAILURES, body, version):
            return


def list_failed_imports(ledger: Ledger, now: float, deployment: str = "") -> list[str]:
    """Return the problem of each import that has recently failed or rejected labels."""
    return [
        problem
        for one in _read_shared(ledger, _FAILURES, _Failures)
        for name, (at, problem) in _select_due(one, now).items()
        if _is_recent(at, now) and deployment in {"", one.deployments.get(name, deployment)}
    ]


def _select_due(failures: _Failures, now: float) -> dict[str, tuple[float, str]]:
    return {key: one for key, one in failures.started.items() if one[0] <= now} | failures.imports


def _read_shared(ledger: Ledger, key: DocumentKey, model: type[Model]) -> Iterator[Model]:
    """Yield the namespace's document, and that of the senders that name no namespace."""
    found = dict.fromkeys(one.get_document(key) for one in (ledger, ledger.in_namespace("")))
    return (parse_document(model, one.body) for one in found if one)


def _select_recent(arrivals: _Arrivals, now: float) -> dict[int, LabelCounts]:
    return {day: counts for day, counts in arrivals.days.items() if _is_recent(day * _DAY, now)}


def _is_recent(at: float, now: float) -> bool:
    return now - at < _REPORTED_DAYS * _DAY
