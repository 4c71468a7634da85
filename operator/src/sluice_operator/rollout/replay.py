"""Replay recorded observations and check that they lead to the recorded decisions.

A pass that other rules decided is read from its recorded result instead.
"""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Any

from pydantic import TypeAdapter
from sluice_core.api.v1alpha1 import Spec
from sluice_core.message import Message, get_code, message_to_dict
from sluice_core.rules_version import CURRENT_RULES, FIRST_RULES, PROOF_RULES, SIXTH_RULES
from sluice_core.types import Observation

from sluice_operator.rollout.decide import Decision, decide
from sluice_operator.rollout.digest import (
    DIGEST_VERSION,
    FIRST_PORTABLE_VERSION,
    compute_digest,
    compute_digest_v1,
    compute_digest_v2,
    dump_status,
    load_status,
    make_portable,
)
from sluice_operator.rollout.legacy.frozen_texts import WORDINGS, Wording
from sluice_operator.rollout.recorded_result import (
    EVIDENCE_FIELDS,
    RecordedResult,
    result_from_dict,
)
from sluice_operator.rollout.status import Status, list_texts, map_texts
from sluice_operator.rollout.timers import shift_times

_SEEN: TypeAdapter[Observation] = TypeAdapter(Observation)
_DIGESTS_OF_CODES = {2: compute_digest_v2, 3: compute_digest}


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One recorded reconcile pass."""

    before: Status | None
    """The status before the decision. Recorded only if it does not follow from the last entry."""
    spec: Spec | None
    """The spec. Recorded only if it does not follow from the last entry."""
    seen: Observation
    digest: str
    """Digest of the decided status, or a prefix of it."""
    version: int = DIGEST_VERSION
    """Version of the digest."""
    error: str = ""
    result: RecordedResult | None = None
    """What the pass decided, if the current rules cannot replay it."""
    link: str = ""
    """The hash of the entry's line."""
    damage: str = ""
    """How the chain of the journal's lines is broken at this entry."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayedDecision:
    """The result of replaying one pass."""

    spec: Spec
    before: Status
    seen: Observation
    decision: Decision
    equal: bool
    """Whether the decision matches the recorded one."""
    resumed: bool = False
    """Whether the pass started from a different status than the last result: passes are missing."""
    version: int = DIGEST_VERSION
    """Version of the recorded digest."""
    recorded: RecordedResult | None = None
    """Present if the decision was read instead of replayed. The evidence in the statuses is then
    that of the last change to the rollout, and the figures are the last ones that were stored."""
    link: str = ""
    damage: str = ""
    """See `Entry` for both."""

    @property
    def depends_on_processor(self) -> bool:
        """Whether the recorded digest covers the last bits of logarithms."""
        status = self.decision.status
        return self.version < FIRST_PORTABLE_VERSION and make_portable(status) != status


def status_to_json(status: Status) -> str:
    """Serialize a status so that `status_from_json` restores an equal one."""
    return json.dumps(_status_to_dict(status), ensure_ascii=False, separators=(",", ":"))


def status_from_json(text: str) -> Status:
    """Parse a status that `status_to_json` wrote.

    Raises:
        ValueError: The text is not a status.
    """
    return _add_codes(load_status(text, is_json=True), json.loads(text))


def _status_to_dict(status: Status) -> Any:
    """Serialize a status. Texts stay strings for earlier versions, with codes in another field."""
    texts = list_texts(status)
    codes = {path: message_to_dict(text) for path, text in texts if isinstance(text, Message)}
    return json.loads(dump_status(status)) | ({"codes": codes} if codes else {})


def _add_codes(status: Status, plain: Any) -> Status:
    codes = plain.get("codes")

    def restore(path: str, text: str) -> str:
        if path not in codes:
            return text
        return Message(codes[path]["code"], text, **codes[path]["params"])

    try:
        return map_texts(status, restore) if codes else status
    except (KeyError, TypeError) as error:
        raise ValueError(f"codes: not a map of paths to codes ({error!r})") from error


def observation_to_dict(seen: Observation) -> Any:
    """Convert an observation to JSON values for the record of a run."""
    return _SEEN.dump_python(seen, mode="json")


def observation_from_dict(plain: Any) -> Observation:
    """Restore a recorded observation.

    Raises:
        ValueError: It is invalid, or unknown rules have decided it.
    """
    seen = _SEEN.validate_python(plain)
    if seen.rules not in {FIRST_RULES, SIXTH_RULES, CURRENT_RULES}:
        raise ValueError(f"rules: unknown version {seen.rules}; use the Sluice that wrote it")
    return seen if "rules" in plain else replace(seen, rules=FIRST_RULES)


def entry_to_dict(
    before: Status | None, spec: Spec | None, seen: Observation, digest: str
) -> dict[str, Any]:
    """Serialize a pass. `before` and `spec` are None if they follow from the previous entry."""
    plain: dict[str, Any] = {
        "seen": observation_to_dict(seen),
        "digest": digest,
        "version": DIGEST_VERSION,
    }
    if before is not None:
        plain["before"] = _status_to_dict(before)
    if spec is not None:
        plain["spec"] = spec.to_dict()
    return plain


def entry_from_dict(plain: Any) -> Entry:
    """Restore a recorded pass.

    Raises:
        KeyError: A required key is missing.
        TypeError: The value does not have the structure of an entry.
        ValueError: A field has an invalid value.
    """
    digest, version = plain["digest"], plain.get("version", 1)
    is_read = "result" in plain and PROOF_RULES <= plain["seen"]["rules"] != CURRENT_RULES
    if not is_read and version not in {1, *_DIGESTS_OF_CODES}:
        raise ValueError(f"version: unknown digest version {version!r}")
    before = load_status(plain["before"]) if "before" in plain else None
    return Entry(
        before=before and _add_codes(before, plain["before"]),
        spec=Spec.model_validate(plain["spec"]) if "spec" in plain else None,
        seen=(_SEEN.validate_python if is_read else observation_from_dict)(plain["seen"]),
        digest=digest,
        version=version,
        error=plain.get("error", ""),
        result=result_from_dict(plain["result"]) if is_read else None,
    )


def replay_entries(entries: Iterable[Entry]) -> Iterator[ReplayedDecision]:
    """Replay each entry, skipping those before the first recorded status and spec.

    After a mismatch, the replay continues from the replayed status. Later entries therefore differ
    too, unless they record their own starting status.
    """
    status: Status | None = None
    spec: Spec | None = None
    result: RecordedResult | None = None
    for entry in entries:
        resumed = status is not None and _follows_gap(entry, status, was_read=result is not None)
        status, spec = entry.before or status, entry.spec or spec
        if status is None or spec is None:
            continue
        before, result = status, entry.result and _keep_figures(entry.result, result)
        decision = result.apply(before) if result else decide(spec, before, entry.seen)
        recorded = decision.status if result else _find_recorded_status(entry, decision.status)
        status = recorded or decision.status
        yield ReplayedDecision(
            spec=spec,
            before=before,
            seen=entry.seen,
            decision=replace(decision, status=status),
            equal=recorded is not None and not entry.damage,
            resumed=resumed,
            version=entry.version,
            recorded=result,
            link=entry.link,
            damage=entry.damage,
        )


def _keep_figures(result: RecordedResult, last: RecordedResult | None) -> RecordedResult:
    return replace(result, figures={**last.figures, **result.figures}) if last else result


def _follows_gap(entry: Entry, last: Status, *, was_read: bool) -> bool:
    """Return whether passes are missing. A status that was read has outdated evidence."""
    if (before := entry.before) is None:
        return False
    if was_read:
        before = replace(before, **{name: getattr(last, name) for name in EVIDENCE_FIELDS})
    return bool(entry.result and entry.result.follows_gap) or not _is_same(before, last)


def _find_recorded_status(entry: Entry, status: Status) -> Status | None:
    """Return the status if it has the recorded digest. For version 1 it gets the recorded texts."""
    if compute := _DIGESTS_OF_CODES.get(entry.version):
        return status if compute(status).startswith(entry.digest) else None
    worded = (_reword(status, wording) for wording in WORDINGS)
    return next((one for one in worded if compute_digest_v1(one).startswith(entry.digest)), None)


def _reword(status: Status, wording: Wording) -> Status:
    return map_texts(status, lambda _path, text: wording.render(text))


def _is_same(one: Status, other: Status) -> bool:
    """Compare texts or codes: a stored status may lack codes, and a new one may be reworded.

    The controller moves all timers forward before a late pass, which is no missing decision.
    """
    one, other = make_portable(one), make_portable(other)
    if one.since and other.since and one.since > other.since:
        other = shift_times(other, one.since - other.since)
    return one == other or _strip_wording(one) == _strip_wording(other)


def _strip_wording(status: Status) -> Status:
    manual = status.manual_pause and status.manual_pause.model_copy(update={"message": ""})
    status = replace(status, holds=(), manual_pause=manual)
    return map_texts(status, lambda _path, text: get_code(text) or text)
