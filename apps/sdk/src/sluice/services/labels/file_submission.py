"""Submits the labels or events of a file for a command, and summarizes the result by line."""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import TypeVar

from sluice_base.text import Text, join_texts
from sluice_ledger.batch import BatchResult, Contradiction, explain_expiry
from sluice_ledger.errors import LedgerError, Refusal, StoreError
from sluice_ledger.label_parser import list_classes_once
from sluice_ledger.records import KpiEvent, Label
from sluice_ledger.scopes import AMBIGUOUS

from sluice.services.installation.ledger_access import open_named_ledger
from sluice.services.installation.target import Target, format_hint
from sluice.services.labels.outcome_files import (
    LocatedRecord,
    Record,
    RecordSpool,
    format_request_row,
)
from sluice.services.messages.notices import warn

BATCH = 5_000
"""The number of records per write, so that model servers and the controller can write in
between."""
MAX_SHOWN = 10
"""The number of lines that are listed individually. The rest are counted."""
SCOPE_HINT = Text("set {--deployment}, or add a column `deployment`")
Show = Callable[[str], None]
_Item = TypeVar("_Item")


def split_batches(items: Iterable[_Item], size: int) -> Iterator[list[_Item]]:
    """Yield at least one batch, so that the ledger is also checked for an empty table."""
    rest = iter(items)
    yield list(islice(rest, size))
    while batch := list(islice(rest, size)):
        yield batch


def submit_labels(
    target: Target,
    url: str | None,
    show: Show,
    labels: RecordSpool[Label],
    doubtful: Collection[str],
) -> int:
    """Submit the result of `read_labels`, and return how many conflict or may be too late.

    Raises:
        LedgerError: Some labels were rejected.
    """
    with open_named_ledger(target, url, "label", may_create=True) as opened:
        sure = (one for one in labels.shuffle() if one.record.request_id not in doubtful)
        others = [one for one in labels if one.record.request_id in doubtful] if doubtful else []
        take_answered = partial(opened.take_labels, answered_only=True)
        rest = [(others, take_answered)] if others else []
        return submit_records(
            target, "labels", show, (sure, opened.take_labels), *rest, with_late=True
        )


def submit_events(
    target: Target, url: str | None, show: Show, events: RecordSpool[KpiEvent]
) -> int:
    """Submit events, and return the number rejected as conflicting.

    Raises:
        LedgerError: Some events were rejected.
    """
    with open_named_ledger(target, url, "label", may_create=True) as opened:
        return submit_records(target, "events", show, (events, opened.take_events))


def submit_records(
    target: Target,
    what: str,
    show: Show,
    *parts: tuple[Iterable[LocatedRecord[Record]], Callable[[Iterable[Record]], BatchResult]],
    with_late: bool = False,
) -> int:
    """Submit records, show a summary, and return the number that conflict with earlier ones.

    Args:
        target: The installation, for suggested commands.
        what: The name of the records in messages.
        show: Receives the summary.
        parts: Pairs of records and the function that submits them.
        with_late: Whether to also count records whose predictions may have expired.

    Raises:
        LedgerError: The ledger rejected some records. The message lists their lines.
    """
    counts: Counter[str] = Counter()
    contradictions: list[str] = []
    refused = _Refusals()
    unpredicted: list[str] = []
    examples: dict[bool, Record] = {}  # the first record with each kind of ID
    retention_days = 0
    batches = ((batch, take) for records, take in parts for batch in split_batches(records, BATCH))
    for batch, take in batches:
        try:
            taken: BatchResult = take([one.record for one in batch])
        except StoreError:
            if counts:
                warn(
                    f"{batch[0].location}: submission stopped at this line after"
                    f" {_format_new(counts, what)}; submit the whole file again, because duplicates"
                    " are ignored"
                )
            raise
        counts.update({name: getattr(taken, name) for name in _COUNTS}, total=len(batch))
        contradictions += format_contradictions(taken.contradictions, batch)
        del contradictions[MAX_SHOWN:]
        unpredicted = list(dict.fromkeys([*unpredicted, *taken.unpredicted]))[:MAX_SHOWN]
        retention_days = taken.retention_days or retention_days
        refused.add((batch[one.index].location, one) for one in taken.refused)
        for _, record in batch:
            examples.setdefault(_may_lack_zeros(record.request_id), record)
    show(format_summary(target, what, counts, contradictions))
    warn_about_classes(unpredicted)
    if (firsts := list(examples.values())) and counts["unanswered"] == counts["total"]:
        warn_about_ids(what, [one.request_id for one in firsts], firsts[0].deployment)
    if retention_days:
        warn(explain_expiry(what, retention_days))
    if refused.count:
        hint = SCOPE_HINT if refused.has_ambiguous else ""
        problem = refused.format(what, counts["total"])
        raise LedgerError(problem, hint=hint, code="RecordsRejected")
    return counts["contradicting"] + (counts["unanswered"] if with_late and retention_days else 0)


_COUNTS = ("new", "unanswered", "corrected", "contradicting", "erased", "unsampled")


def warn_about_classes(unpredicted: Iterable[str]) -> None:
    """Warn about labels that are not among the classes that models have predicted."""
    if shown := ", ".join(map(repr, list(dict.fromkeys(unpredicted))[:MAX_SHOWN])):
        warn(
            Text(
                "no model has predicted {} recently, so these labels count as errors; if they are"
                " other names for the model's classes, use the model's names and submit them with"
                " {--correct}",
                shown,
            )
        )


def warn_about_ids(what: str, ids: Sequence[str], deployment: str) -> None:
    """Warn that no request ID matches a prediction, which is usually a mistake."""
    cut = (
        "; spreadsheets remove leading zeros, so if your IDs have any, import that column as text"
        if all(map(_may_lack_zeros, ids))
        else ""
    )
    scope = f" of the deployment {deployment!r}" * bool(deployment)
    check = "check that name, and " * bool(deployment)
    warn(
        f"none of these {what} matches a prediction{scope} yet; {check}compare the first"
        f" request_id, {ids[0]!r}, with the IDs of your requests{cut}"
    )


def _may_lack_zeros(request_id: str) -> bool:
    return request_id.isdecimal() and not request_id.startswith("0")


def _format_new(counts: Counter[str], what: str) -> str:
    return f"{counts['new']} new {what.removesuffix('s') if counts['new'] == 1 else what}"


def format_summary(
    target: Target, what: str, counts: Counter[str], contradictions: Sequence[str]
) -> str:
    """Summarize the counts of a submission in one line, starting like `2 new labels`."""
    parts = [_format_new(counts, what)]
    if counts["unanswered"]:
        answered = counts["new"] - counts["unanswered"]
        verb = "matches" if answered == 1 else "match"
        parts.append(f"{answered} {verb} a prediction so far")
    if counts["corrected"]:
        abort, retry = (format_hint(target, "rollout", verb) for verb in ("abort", "retry"))
        parts.append(
            f"{counts['corrected']} corrected (Paired gates count the correction, but Harm is"
            " final; the monitor and other gates that already counted the earlier label keep using"
            + Text(" it; to judge a rollout again, run {} and {})", abort, retry)
        )
    if counts["erased"]:
        parts.append(f"{counts['erased']} ignored for erased requests")
    if counts["unsampled"]:
        parts.append(f"{counts['unsampled']} outside the sample")
    if count := counts["contradicting"]:
        one = count == 1
        verb = (
            "conflicts with an earlier one and was"
            if one
            else "conflict with earlier ones and were"
        )
        shown = contradictions[:MAX_SHOWN]
        more = f"; and {count - len(shown)} more" if count > len(shown) else ""
        parts.append(f"{count} {verb} rejected: {'; '.join(shown)}{more}")
        if what == "labels":
            parts.append(Text("to replace earlier labels, add {--correct}"))
    return join_texts("; ", parts)


def format_contradictions(
    contradictions: Iterable[Contradiction], records: Iterable[LocatedRecord[Record]]
) -> Iterator[str]:
    """Yield texts like `r0 was 0, now 1 (line 2)`. The line is omitted if it is ambiguous."""
    lines: dict[tuple[str, int, str], str] = {}
    for location, record in records:
        key = (record.request_id, record.row, getattr(record, "label", ""))
        place = location.rpartition(":")[2]
        named = f" (line {place})" if place.isdecimal() else f" ({place})"
        lines[key] = "" if key in lines else named
    for one in contradictions:
        found = (lines.get((one.request_id, one.row, said)) for said in (one.refused, ""))
        line = next(filter(None, found), "")
        yield f"{format_request_row(one)} was {one.kept}, now {one.refused}{line}"


class _Refusals:
    """The first rejected records, and the counts of the first reasons."""

    def __init__(self) -> None:
        self.count, self.has_ambiguous = 0, False
        self._first: list[str] = []
        self._reasons: dict[str, tuple[str, int]] = {}

    def add(self, refused: Iterable[tuple[str, Refusal]]) -> None:
        for location, one in refused:
            self.count += 1
            self.has_ambiguous |= one.code == AMBIGUOUS
            if self.count <= MAX_SHOWN:
                self._first.append(f"{location}: {one.reason}")
            if one.reason in self._reasons or len(self._reasons) < MAX_SHOWN:
                first, count = self._reasons.get(one.reason, (location, 0))
                self._reasons[one.reason] = first, count + 1

    def format(self, what: str, total: int) -> str:
        """List the rejected records. If there are many, list each reason once."""
        lines = self._first
        if self.count > MAX_SHOWN:
            lines = [
                f"{first}{f' and {count - 1:,} more' if count > 1 else ''}: {reason}"
                for reason, (first, count) in self._reasons.items()
            ]
        lines = list(list_classes_once(lines))
        if more := self.count - sum(count for _, count in self._reasons.values()):
            lines.append(f"and {more:,} more")
        if self.count == total:
            return "\n".join((*lines, f"no {what} were accepted"))
        others = "all others in the file were accepted"
        return "\n".join((*lines, f"these {what} were rejected; {others}"))
