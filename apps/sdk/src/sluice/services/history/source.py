"""Loads and verifies an attempt's record from a state directory, a cluster or a RolloutRun file."""

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import datetime
from itertools import pairwise
from pathlib import Path
from typing import Any

import yaml
from sluice_core.errors import SpecError
from sluice_core.text import format_count
from sluice_core.yaml_loader import MACHINE_FILE_LIMITS, load_yaml_documents
from sluice_judge.explain.result import Explanation
from sluice_kube.errors import SluiceError
from sluice_operator.controller.journal import entries_of
from sluice_operator.controller.portable_replay import replay_portably
from sluice_operator.controller.reconcile_result import ReconcileResult, decision_to_dict
from sluice_operator.controller.status import parse_time
from sluice_operator.controller.stored_messages import restore_message
from sluice_operator.local_mode.home import Home
from sluice_operator.rollout.decide import Decision
from sluice_operator.rollout.legacy.frozen_texts import WORDINGS, Wording
from sluice_operator.rollout.replay import ReplayedDecision

from sluice.services.installation.choice import choose_installation
from sluice.services.installation.home import open_home
from sluice.services.installation.target import Target
from sluice.services.rollouts.snapshot import Snapshot

Plain = Mapping[str, Any]

DIFFERS = "differs from the record"
_OTHER_PROCESSOR = (
    "its checksum differs. In records of Sluice 0.1 and 0.2, the checksum depends on the processor,"
    " so either another kind of processor wrote this record or it was edited. Replay it on the"
    " operator's platform; an x86-64 processor with AVX-512 also verifies records made without it"
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayedAttempt:
    """One attempt with its replayed decisions."""

    name: str
    attempt: int
    replay: Sequence[ReplayedDecision]
    sources: Mapping[str, str]
    """The query behind each gate's counts, where it is known."""
    notes: Sequence[str] = ()
    """Notes on missing parts of the record."""
    mismatches: Mapping[int, str] = field(default_factory=dict)
    """The differences between the displayed decisions and the journal, by decision number."""
    later_events: Sequence[tuple[str, str]] = ()
    """The reason and message of each finding that was recorded after the next attempt began."""
    checkpoint: str = ""
    """The last evidence of the gates, which a decision that is not replayed has only in part."""
    confirmed: int = 0
    """The number of the last decision whose hash is in the audit log."""
    why: Explanation | None = None
    """Where the candidate was worse. It is in the deployment's status, and not in the record."""

    @property
    def is_replayed(self) -> bool:
        """Whether the current rules have computed every decision again."""
        return all(one.recorded is None for one in self.replay)

    def difference(self, number: int) -> str:
        """Describe how a replayed decision differs from the record, or return an empty string."""
        if damage := self.replay[number - 1].damage:
            return damage
        if self.is_unverifiable(number):
            return _OTHER_PROCESSOR
        if not self.replay[number - 1].equal:
            return "the replay produced a different decision"
        return self.mismatches.get(number, "")

    def describe_mismatch(self, number: int) -> str:
        """Return the rest of a sentence about a decision that does not match."""
        if self.is_unverifiable(number):
            return f"cannot be verified on this machine: {self.difference(number)}"
        return f"{DIFFERS}: {self.difference(number)}"

    def is_unverifiable(self, number: int) -> bool:
        """Return whether only a digest differs, and another processor could explain that."""
        one = self.replay[number - 1]
        return not (one.equal or one.damage or self.mismatches) and one.depends_on_processor

    @property
    def mismatched(self) -> Iterator[int]:
        """Numbers of the decisions that differ from what was recorded."""
        numbers = range(1, len(self.replay) + 1)
        return (number for number in numbers if self.difference(number))


def load_attempt(source: Target | Path, name: str, attempt: int) -> ReplayedAttempt:
    """Load and replay an attempt. Number 0 selects the latest.

    A YAML file may hold one RolloutRun, a list of them, or several documents.

    Raises:
        SpecError: The record does not exist or is incomplete.
        JournalError: The record is corrupt.
    """
    if isinstance(source, Path):
        return _attempt_from_runs(_read_runs(source), name, attempt, str(source))
    if not name:
        raise SpecError(
            "specify a ModelDeployment, or pass a file with its RolloutRun to -f",
            code="MissingArgument",
        )
    record = _load_stored(source, name, attempt)
    with suppress(SluiceError):  # the record outlives its deployment
        body = choose_installation(source).open_rollouts().find(name)
        record = replace(record, why=Snapshot(body=body).find_explanation(record.attempt))
    return record


def _load_stored(source: Target, name: str, attempt: int) -> ReplayedAttempt:
    if folder := choose_installation(source).locate_file():
        return _attempt_from_home(open_home(folder), name, attempt)
    from sluice.services.history.cluster import list_runs  # noqa: PLC0415 - slow to import

    runs = list_runs(source, name)
    return _attempt_from_runs(runs, name, attempt, f"namespace {runs[0]['metadata']['namespace']}")


def _attempt_from_home(home: Home, name: str, attempt: int) -> ReplayedAttempt:
    runs = [run for run in home.rollouts.runs(name) if not run["spec"].get("page")]
    number = attempt or max((run["spec"]["attempt"] for run in runs), default=0)
    number = number or home.status(name).attempt
    replay = tuple(home.replay(name, number))
    if not replay:
        home.rollouts.find(name)
        raise SpecError(
            f"{name}: attempt {number} has no record in {home.root}", code="AttemptNotFound"
        )
    run = next((run for run in runs if run["spec"]["attempt"] == number), {})
    return _build_attempt(name, number, replay, run.get("status") or {})


def _build_attempt(
    name: str, number: int, replay: Sequence[ReplayedDecision], status: Plain
) -> ReplayedAttempt:
    decisions = status.get("decisions", ())
    return ReplayedAttempt(
        name=name,
        attempt=number,
        replay=replay,
        sources=dict(_evidence_sources(decisions)),
        notes=(
            *_missing_beginning(status, replay),
            *_missing_periods(replay),
            *_name_other_rules(replay),
        ),
        mismatches=dict(find_mismatches(replay, decisions)),
        later_events=_list_later_events(replay, decisions),
        checkpoint=status.get("checkpoint", ""),
    )


def _name_other_rules(replay: Sequence[ReplayedDecision]) -> Iterator[str]:
    if count := sum(one.recorded is not None for one in replay):
        yield (
            f"another version of the rules made {format_count(count, 'decision')}, which Sluice"
            " reads from the record and checks by their hashes, without a replay"
        )


def _list_later_events(
    replay: Sequence[ReplayedDecision], decisions: Sequence[Plain]
) -> list[tuple[str, str]]:
    later = (one for one in decisions if parse_time(one["at"]) > replay[-1].seen.now)
    return [(one.get("reason", ""), restore_message(one.get("message", ""), one)) for one in later]


def _read_runs(path: Path) -> list[Plain]:
    try:
        documents = load_yaml_documents(path.read_text(encoding="utf-8"), MACHINE_FILE_LIMITS)
    except yaml.YAMLError as error:
        raise SpecError(
            f"{path}: invalid YAML: {' '.join(str(error).split())}", code="InvalidYaml"
        ) from error
    maps = (one for one in documents if isinstance(one, dict))
    flat = [item for one in maps for item in one.get("items") or [one]]
    runs: list[Plain] = [
        one for one in flat if isinstance(one, dict) and one.get("kind") == "RolloutRun"
    ]
    for run in runs:
        _check_complete(run, path)
    return runs


def _check_complete(run: Plain, path: Path) -> None:
    spec, metadata = run.get("spec") or {}, run.get("metadata") or {}
    if "deployment" not in spec or "attempt" not in spec or "name" not in metadata:
        raise SpecError(
            f"{path}: a RolloutRun lacks metadata.name, spec.deployment or spec.attempt",
            hint="export it with `kubectl get rrun NAME -o yaml`",
            code="InvalidRolloutRun",
        )


def _attempt_from_runs(
    runs: Sequence[Plain], name: str, attempt: int, location: str
) -> ReplayedAttempt:
    mine = [run for run in runs if name in {"", run["spec"]["deployment"]}]
    number = attempt or max((run["spec"]["attempt"] for run in mine), default=0)
    found = [run for run in mine if run["spec"]["attempt"] == number]
    whole = next((run for run in found if not run["spec"].get("page")), None)
    if whole is None:
        raise SpecError(_format_missing(runs, name, attempt, location), code="RolloutRunNotFound")
    replay = tuple(replay_portably(entries_of(found)))
    if not replay:
        raise SpecError(
            f"{whole['metadata']['name']}: its journal is empty, so it cannot be replayed; older"
            " versions of the operator recorded no journal",
            code="EmptyJournal",
        )
    return _build_attempt(whole["spec"]["deployment"], number, replay, whole["status"])


def _format_missing(runs: Sequence[Plain], name: str, attempt: int, location: str) -> str:
    """Return the error for a missing record, listing the records that exist."""
    of = f" of attempt {attempt}" if attempt else ""
    names = sorted(
        {f"{run['spec']['deployment']} attempt {run['spec']['attempt']}" for run in runs}
    )
    known = ", ".join(names) or "none"
    return f"{name or 'RolloutRun'}: no record{of} in {location}; available records: {known}"


def _evidence_sources(decisions: Sequence[Plain]) -> Iterator[tuple[str, str]]:
    for decision in decisions:
        for gate in decision.get("gates", ()):
            if gate.get("source"):
                yield gate["name"], gate["source"]


def _missing_beginning(status: Plain, replay: Sequence[ReplayedDecision]) -> Iterator[str]:
    """Yield a note if the record lacks the first passes of the attempt."""
    first = replay[0]
    if first.before.attempt == first.decision.status.attempt:
        yield (
            f"the record starts at {first.seen.now:%Y-%m-%d %H:%M:%S}, but the attempt began at"
            f" {status.get('startedAt', 'an unknown time')}"
        )


def _missing_periods(replay: Sequence[ReplayedDecision]) -> tuple[str, ...]:
    """Describe the gaps whose passes an earlier process could not record, or have expired."""
    gaps = ((one.seen.now, other.seen.now) for one, other in pairwise(replay) if other.resumed)
    return tuple(
        f"the record lacks the decisions from {start:%Y-%m-%d %H:%M} to {end:%Y-%m-%d %H:%M}"
        if (end - start).days
        else f"decisions from {start:%H:%M:%S} to {end:%H:%M:%S} were not recorded"
        for start, end in gaps
    )


def find_mismatches(
    replay: Sequence[ReplayedDecision], decisions: Sequence[Plain]
) -> Iterator[tuple[int, str]]:
    """Yield the number and first differing field of each decision that contradicts the journal.

    Decisions in a gap of the journal cannot be compared. Passes with the same timestamp are
    distinguished by their decisions.

    Raises:
        SpecError: A decision has no valid timestamp.
    """
    moments = [replayed.seen.now for replayed in replay]
    for place, decision in enumerate(decisions):
        moment = _parse_moment(decision, place)
        begin, end = bisect_left(moments, moment), bisect_right(moments, moment)
        found = [
            (number + 1, find_mismatch(decision, replay[number])) for number in range(begin, end)
        ]
        if found and all(words for _, words in found):
            yield found[0]
        if not found and 0 < begin < len(replay) and not replay[begin].resumed:
            yield (
                begin + 1,
                f"the record shows a decision at {moment}, but its journal has none at that time",
            )


def _parse_moment(decision: Plain, place: int) -> datetime:
    try:
        return parse_time(decision["at"])
    except (KeyError, TypeError, ValueError) as error:
        raise SpecError(
            f"status.decisions[{place}].at: expected a time such as 2026-01-31T14:03:27.5Z",
            code="InvalidTimestamp",
        ) from error


def find_mismatch(shown: Plain, replayed: ReplayedDecision) -> str:
    """Describe the first field that does not follow from the journal, or return "".

    Only records with digests of version 1 have a known wording. Later ones are compared by code.
    """
    if replayed.recorded is not None:
        return next(_compare(_without_texts(shown), replayed.recorded.shown or {}, ""), "")
    if replayed.version > 1:
        return _find_difference(_without_texts(shown), replayed, replayed.decision)
    decisions = (_reword_events(replayed.decision, wording) for wording in WORDINGS)
    found = [_find_difference(shown, replayed, decision) for decision in decisions]
    return found[0] if all(found) else ""


def _find_difference(shown: Plain, replayed: ReplayedDecision, decision: Decision) -> str:
    result = ReconcileResult(
        spec=replayed.spec, before=replayed.before, seen=replayed.seen, decision=decision
    )
    return next(_compare(shown, decision_to_dict(result), ""), "")


def _reword_events(decision: Decision, wording: Wording) -> Decision:
    events = (replace(event, message=wording.render(event.message)) for event in decision.events)
    return replace(decision, events=tuple(events))


def _without_texts(shown: Any) -> Any:
    if isinstance(shown, Mapping):
        return {name: _without_texts(one) for name, one in shown.items() if name not in _TEXTS}
    return [_without_texts(one) for one in shown] if _is_list(shown) else shown


def _compare(shown: Any, made: Any, path: str) -> Iterator[str]:
    """Yield the displayed fields that differ. Fields that an older operator omitted are ignored."""
    if isinstance(shown, Mapping) and isinstance(made, Mapping):
        for name in (name for name in shown if name not in _NOT_IN_JOURNAL):
            yield from _compare(shown[name], made.get(name), f"{path}.{name}" if path else name)
    elif _is_list(shown) and _is_list(made) and len(shown) == len(made):
        for place, (one, other) in enumerate(zip(shown, made, strict=True)):
            yield from _compare(one, other, f"{path}[{_element_name(one, place)}]")
    elif shown != made:
        yield f"{path}: the record shows {shown!r}, but replaying its journal gives {made!r}"


_TEXTS = frozenset({"message", "params", "error"})
_NOT_IN_JOURNAL = frozenset({"source", "action"})
"""The evidence source and the user's action, which only the operator knows."""


def _is_list(value: Any) -> bool:
    return isinstance(value, Sequence) and not isinstance(value, str)


def _element_name(value: Any, place: int) -> str:
    return str(value["name"]) if isinstance(value, Mapping) and "name" in value else str(place)
