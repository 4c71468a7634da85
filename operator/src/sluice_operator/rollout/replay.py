"""Decisions made again from what was seen: all as they were, or the first one that differs."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Any

from pydantic import TypeAdapter

from sluice_operator.api.v1alpha1 import Spec
from sluice_operator.message import Message, get_code, message_to_dict
from sluice_operator.rollout.decide import Decision, decide
from sluice_operator.rollout.digest import DIGEST_VERSION, compute_digest, compute_digest_v1
from sluice_operator.rollout.frozen_texts import WORDINGS, Wording
from sluice_operator.rollout.status import Status, list_texts, map_texts
from sluice_operator.types import Observation

_SEEN: TypeAdapter[Observation] = TypeAdapter(Observation)
_DECISION: TypeAdapter[Decision] = TypeAdapter(Decision)
_STATUS: TypeAdapter[Status] = TypeAdapter(Status)


@dataclass(frozen=True, slots=True, kw_only=True)
class Entry:
    """One pass as it was recorded."""

    before: Status | None
    """Status before the decision; recorded when it does not follow from the entry above."""
    spec: Spec | None
    """Likewise."""
    seen: Observation
    digest: str
    """Of the status that was decided; the first digits may be enough."""
    version: int = DIGEST_VERSION
    """Version of the digest."""
    error: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ReplayedDecision:
    """One pass decided again."""

    spec: Spec
    before: Status
    seen: Observation
    decision: Decision
    equal: bool
    """Whether the same was decided, to the bit."""
    resumed: bool = False
    """Whether it went on from another status than the one above: passes are missing in between."""
    version: int = DIGEST_VERSION
    """Version of the recorded digest."""


def status_to_json(status: Status) -> str:
    """Text from which `status_from_json` makes an equal status."""
    return json.dumps(_status_to_dict(status), ensure_ascii=False, separators=(",", ":"))


def status_from_json(text: str) -> Status:
    """The status that was written.

    Raises:
        ValueError: The text is not a status.
    """
    return _add_codes(_STATUS.validate_json(text), json.loads(text))


def _status_to_dict(status: Status) -> Any:
    """Texts stay strings, as earlier versions expect. Their codes are in an additional field."""
    texts = list_texts(status)
    codes = {path: message_to_dict(text) for path, text in texts if isinstance(text, Message)}
    return json.loads(_STATUS.dump_json(status)) | ({"codes": codes} if codes else {})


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
    """One observation as plain JSON values, for the record of a run."""
    return _SEEN.dump_python(seen, mode="json")


def observation_from_dict(plain: Any) -> Observation:
    """The observation that was recorded."""
    return _SEEN.validate_python(plain)


def decision_to_dict(decision: Decision) -> Any:
    """One decision as plain JSON values, for the record of a run."""
    return _DECISION.dump_python(decision, mode="json")


def entry_to_dict(
    before: Status | None, spec: Spec | None, seen: Observation, digest: str
) -> dict[str, Any]:
    """One pass as plain values; `before` and `spec` are None where they follow from above."""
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
    """The pass that was recorded.

    Raises:
        KeyError: Something is missing.
        TypeError: It is nothing like an entry.
        ValueError: A value is none of its kind.
    """
    digest, version = plain["digest"], plain.get("version", 1)
    if version not in {1, DIGEST_VERSION}:
        raise ValueError(f"version: unknown digest version {version!r}")
    before = _STATUS.validate_python(plain["before"]) if "before" in plain else None
    return Entry(
        before=before and _add_codes(before, plain["before"]),
        spec=Spec.model_validate(plain["spec"]) if "spec" in plain else None,
        seen=observation_from_dict(plain["seen"]),
        digest=digest,
        version=version,
        error=plain.get("error", ""),
    )


def replay_entries(entries: Iterable[Entry]) -> Iterator[ReplayedDecision]:
    """Every decision made again; entries that cannot be decided for want of a beginning are none.

    A decision that differs is not followed: what was recorded next is decided from what was decided
    here, and differs, too, unless it says itself from where it went on.
    """
    status: Status | None = None
    spec: Spec | None = None
    for entry in entries:
        resumed = bool(status and entry.before and not _is_same(entry.before, status))
        status, spec = entry.before or status, entry.spec or spec
        if status is None or spec is None:
            continue
        before = status
        decision = decide(spec, before, entry.seen)
        recorded = _find_recorded_status(entry, decision.status)
        status = recorded or decision.status
        yield ReplayedDecision(
            spec=spec,
            before=before,
            seen=entry.seen,
            decision=replace(decision, status=status),
            equal=recorded is not None,
            resumed=resumed,
            version=entry.version,
        )


def _find_recorded_status(entry: Entry, status: Status) -> Status | None:
    """Return the status if it has the recorded digest. For version 1 it gets the recorded texts."""
    if entry.version > 1:
        return status if compute_digest(status).startswith(entry.digest) else None
    worded = (_reword(status, wording) for wording in WORDINGS)
    return next((one for one in worded if compute_digest_v1(one).startswith(entry.digest)), None)


def _reword(status: Status, wording: Wording) -> Status:
    return map_texts(status, lambda _path, text: wording.render(text))


def _is_same(one: Status, other: Status) -> bool:
    """Compare texts or codes: a stored status may lack codes, and a new one may be reworded."""
    return one == other or _strip_wording(one) == _strip_wording(other)


def _strip_wording(status: Status) -> Status:
    return map_texts(status, lambda _path, text: get_code(text) or text)
