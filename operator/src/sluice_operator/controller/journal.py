"""The journal of a RolloutRun: the observations and the result of each pass.

An entry is one line of JSON. Each write appends one compressed block of lines. Entries are similar,
so a block uses the last line of the previous block as its dictionary. A full journal is rotated to
a page, which is a separate RolloutRun. The next journal starts with the complete spec and status,
so that each can be replayed independently.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from math import inf
from typing import Any

from sluice_base.times import format_micro_timestamp
from sluice_core.api.rolloutrun import MAX_JOURNAL
from sluice_core.api.v1alpha1 import Spec
from sluice_core.types import Observation

from sluice_operator.controller.journal_blocks import (
    BETWEEN,
    JournalError,
    append_block,
    compress,
    decompress,
)
from sluice_operator.controller.journal_chain import (
    chain_line,
    compute_link,
    has_link,
    read_end,
    read_previous,
)
from sluice_operator.rollout.decide import Decision
from sluice_operator.rollout.digest import compute_digest
from sluice_operator.rollout.recorded_result import result_to_dict
from sluice_operator.rollout.replay import Entry, entry_from_dict, entry_to_dict
from sluice_operator.rollout.status import Status

DIGEST_DIGITS = 12
"""Hexadecimal digits of SHA-256 to keep. Two different decisions collide once in 10^14."""
FULL_CHARACTERS = 64_000
"""The length above which a journal is rotated. etcd limits the whole object to 1.5 MB."""
MOST_PAGES = 24
"""The maximum number of pages up to an attempt's end, and after it. The oldest are deleted."""
MOST_WAITING = 240
"""The maximum number of buffered entries. A longer API server outage leaves a gap."""
FIGURES_EVERY = 12
"""While only the evidence changes, one in this many passes stores its figures: one a minute."""


@dataclass(frozen=True, slots=True, kw_only=True)
class JournalEntry:
    """One encoded pass that is waiting to be written to the journal."""

    attempt: int
    at: str
    text: bytes
    begins: bool = False
    """Whether the entry has the complete spec and status, so that it can start a journal."""
    digest: str = ""
    """Identifies the entry, whatever it is chained to. Timestamps are not unique."""


@dataclass(slots=True, kw_only=True)
class JournalEncoder:
    """Encodes the passes of one deployment within one process."""

    status: Status | None = None
    """The status decided in the last recorded pass."""
    spec: Spec | None = None
    is_full: bool = False
    """Whether the current journal is full, as last known to this process."""
    has_gap: bool = False
    stored: Status | None = None
    """The last status whose evidence was stored."""
    quiet_passes: int = 0
    """The passes since the last one that stored its figures."""

    def line(
        self,
        spec: Spec,
        before: Status,
        seen: Observation,
        decision: Decision,
        shown: Mapping[str, Any] | None,
        describe: Callable[[bool], Mapping[str, Any]],
    ) -> JournalEntry:
        """Encode one pass, omitting the status and spec if the previous entry implies them.

        `shown` is the pass's entry in `status.decisions`, if it has changed the rollout.
        `describe` returns the figures, and its argument says whether they must be complete.
        """
        after = decision.status
        is_new_attempt = self.status is None or self.status.attempt != after.attempt
        follows = before is self.status and not is_new_attempt and not self.is_full
        known = follows and (spec is self.spec or spec == self.spec)
        plain = entry_to_dict(
            None if follows else before,
            None if known else spec,
            seen,
            compute_digest(after)[:DIGEST_DIGITS],
        )
        is_complete = shown is not None or not follows
        self.stored = self.stored if follows else before
        self.quiet_passes = 0 if is_complete else (self.quiet_passes + 1) % FIGURES_EVERY
        stored = self.stored if is_complete else None
        result = result_to_dict(before, decision, stored, has_figures=not self.quiet_passes)
        if not self.quiet_passes:
            result["figures"] = describe(is_complete)
        result |= {"shown": shown} if shown else {}
        result |= {"followsGap": True} if self.has_gap else {}
        self.stored = after if is_complete else self.stored
        self.status, self.spec, self.is_full, self.has_gap = after, spec, False, False
        text = json.dumps(plain | {"result": result}, separators=(",", ":")).encode()
        return JournalEntry(
            attempt=after.attempt,
            at=format_micro_timestamp(seen.now),
            text=text,
            begins=not follows,
            digest=compute_link(text)[:DIGEST_DIGITS],
        )

    def reset(self) -> None:
        """Make the next entry self-contained, because earlier entries were lost."""
        self.status, self.spec, self.has_gap = None, None, True


def format_end(line: JournalEntry) -> str:
    """Return `status.journalEnd` of a journal that ends with a chained entry."""
    return f"{line.digest}.{compute_link(line.text)}"


def entries_after(lines: Sequence[JournalEntry], end: str) -> list[JournalEntry]:
    """Return the entries that a journal lacks. A write without a response may have succeeded."""
    marks, last = [line.digest for line in lines], end.partition(".")[0]
    return list(lines[marks.index(last) + 1 :] if last in marks else lines)


def chain_entries(lines: Iterable[JournalEntry], end: str) -> Iterator[JournalEntry]:
    """Yield the entries as they continue a journal with this `status.journalEnd`."""
    previous = read_end(end)
    for line in lines:
        text = chain_line(line.text, previous)
        previous = compute_link(text)
        yield replace(line, text=text)


def is_full(journal: str) -> bool:
    """Return whether to rotate a journal. One that begins with large tallies still has room."""
    first = len(journal.partition(BETWEEN)[0])
    limit = max(FULL_CHARACTERS, first + min(first, FULL_CHARACTERS))
    return len(journal) > min(limit, MAX_JOURNAL - FULL_CHARACTERS)


def split_at_limit(
    journal: str, lines: Sequence[JournalEntry]
) -> tuple[Sequence[JournalEntry], Sequence[JournalEntry]]:
    """Split entries into those for the current journal and those that start the next one."""
    beginnings = [number for number, line in enumerate(lines) if line.begins]
    if not beginnings or not journal:
        return lines, ()
    if not is_full(journal) and len(append_block(journal, _pack(lines))) <= MAX_JOURNAL:
        return lines, ()
    return lines[: beginnings[0]], lines[beginnings[0] :]


def fits(journal: str, lines: Sequence[JournalEntry], dictionary: bytes) -> bool:
    """Return whether the API server will accept the journals to which these entries are added."""
    if len(journal) + 2 * sum(len(line.text) for line in lines) < MAX_JOURNAL // 2:
        return True
    last, first = split_at_limit(journal, lines)
    longer = append_block(journal, _pack(last, dictionary)) if last else journal
    return max(len(longer), len(_pack(first))) <= MAX_JOURNAL


def _pack(lines: Sequence[JournalEntry], dictionary: bytes = b"") -> str:
    return compress([line.text for line in lines], dictionary)


def entries_of(runs: Sequence[Mapping[str, Any]]) -> Iterator[Entry]:
    """Yield the entries of one attempt from its RolloutRun and its pages, oldest first.

    Raises:
        JournalError: A journal is damaged or an entry cannot be parsed.
    """
    whole = [run for run in runs if not run.get("spec", {}).get("page")]
    status = (whole[0].get("status") or {}) if whole else {}
    # A page that the RolloutRun does not list yet is from an interrupted write, and repeats lines.
    listed = [one["number"] for one in status.get("pages", ())]
    last = max(listed, default=0) if whole else inf
    pages = [run for run in runs if 0 < run.get("spec", {}).get("page", 0) <= last]
    ordered = (*sorted(pages, key=lambda page: page["spec"]["page"]), *whole)
    is_start = ordered[0]["spec"]["page"] == 1 if pages else not last
    end = read_end(status["journalEnd"]) if "journalEnd" in status else None
    # The chain ends before the pages that have expired after the attempt's end.
    cut = next((one for one, other in pairwise(listed) if other > one + 1), 0)
    count = sum(page["spec"]["page"] <= cut for page in pages)
    yield from _parse_runs(ordered[:count], is_start=is_start, end=None)
    yield from _parse_runs(ordered[count:], is_start=is_start and not count, end=end)


def _parse_runs(
    runs: Sequence[Mapping[str, Any]], *, is_start: bool, end: str | None
) -> Iterator[Entry]:
    lines = [
        (f"{name}: cannot read journal entry {number}", line)
        for run in runs
        for name in (run.get("metadata", {}).get("name", ""),)
        for number, line in enumerate(_lines_of(run, name), start=1)
    ]
    entries = parse_lines([line for _, line in lines], is_start=is_start, end=end)
    for problem, _ in lines:
        try:
            yield next(entries)
        except (ValueError, KeyError, TypeError, AttributeError) as error:
            raise JournalError(
                f"{problem} ({type(error).__name__}); a newer version of Sluice may have written"
                " it",
                code="UnreadableJournalEntry",
            ) from error


def parse_lines(
    lines: Sequence[bytes], *, is_start: bool = False, end: str | None = None
) -> Iterator[Entry]:
    """Yield the entries of consecutive lines, and mark those at which the chain is broken.

    Args:
        lines: Lines of one attempt.
        is_start: Whether the attempt has no earlier lines.
        end: The link of the last line, if it is known.

    Raises:
        ValueError: An entry is invalid. `KeyError` and `TypeError` are possible too.
    """
    links = (*map(read_previous, lines[1:]), end)
    for number, (line, link) in enumerate(zip(lines, links, strict=False), start=1):
        damage = ""
        if number == 1 and is_start and read_previous(line):
            damage = "the journal's entries before it were removed or moved"
        elif not has_link(line, link):
            later = "removed" if number == len(lines) else "removed or moved"
            damage = f"its journal entry was edited, or the entries after it were {later}"
        yield replace(entry_from_dict(json.loads(line)), link=compute_link(line), damage=damage)


def _lines_of(run: Mapping[str, Any], name: str) -> Iterator[bytes]:
    try:
        yield from decompress((run.get("status") or {}).get("journal", ""))
    except JournalError as error:
        raise JournalError(f"{name}: {error}", code=error.code) from error
