"""Digests of decided statuses, which a replay compares with the recorded ones.

Each version lists the fields that it covers, so a new field changes no recorded digest. To cover
a new field, add a version. A field may join an existing list only if earlier statuses omit it.
"""

import hashlib
import json
import operator
from dataclasses import replace
from functools import partial
from typing import Annotated, Any, Required, cast, get_type_hints

from pydantic import Field, TypeAdapter
from sluice_core.message import Message, message_to_dict
from sluice_judge.evidence import Evidence
from typing_extensions import TypedDict

from sluice_operator.rollout.status import Status, list_texts, map_gate_states

DIGEST_VERSION = 3
"""The version of new records."""
FIRST_PORTABLE_VERSION = 3
"""The first version that is the same on every processor."""

_E_VALUES = ("e_harm", "e_safe", "e_harm_max", "e_safe_max")
_E_VALUE_PARAMS = frozenset({"e", "harm", "safe"})
"""The parameters of messages that hold e-values."""
_E_VALUE_DIGITS = 4
"""Significant digits of e-values in version 3. With more, two processors would more often round
one value in opposite directions."""
_NO_LOG_WEALTH: dict[str, Any] = {
    name: getattr(Evidence(), name)
    for name in ("harm", "safe", "below", "bets", "layers", "safe_layers")
}

_RECORDED = (
    "deployment phase since attempt stable candidate previous standby? undo_target?"
    " earlier_undo_target? identities? holds? waivers? progress? manual_pause? kept_pauses?"
    " kept_findings? step step_since weight is_withheld? withholdings? mirror epoch peak_weight"
    " going_back new_inputs? accepted? objective? follow_up? previous_follow_up? preview? pause"
    " interruption? outages? waiting? retreat gates blind_since unready_since stable_away"
    " stable_silent_since? drift_since steady_since rejected retried? refits_withdrawn_at?"
    " last_action history message"
)
"""The fields in the order that digests hash. NEVER REORDER THESE. A field with `?` is omitted while
it has its default, and so is any field that is not listed."""


def _build_adapter() -> TypeAdapter[Any]:
    """Return the adapter for a status in a record. It applies none of the CRD's limits."""
    always, defaults = _RECORDED.split(), Status(deployment="")
    types: dict[str, Any] = {
        name: kind
        if name in always
        else Annotated[kind, Field(exclude_if=partial(operator.eq, getattr(defaults, name)))]
        for name, kind in get_type_hints(Status).items()
    }
    types["deployment"] = Required[str]
    return TypeAdapter(cast("Any", TypedDict)("Status", types, total=False))


_ADAPTER = _build_adapter()
_NAMES = dict.fromkeys([*_RECORDED.replace("?", "").split(), *get_type_hints(Status)])


def dump_status(status: Status, include: Any = None) -> bytes:
    """Serialize a status, or the fields in `include`, as JSON for a journal or a digest."""
    return _ADAPTER.dump_json({name: getattr(status, name) for name in _NAMES}, include=include)


def load_status(recorded: Any, *, is_json: bool = False) -> Status:
    """Restore a status from the output of `dump_status`, as JSON text or as parsed values.

    Raises:
        ValueError: The values are not those of a status.
    """
    validate = _ADAPTER.validate_json if is_json else _ADAPTER.validate_python
    return Status(**validate(recorded))


def _fields(names: str, **nested: Any) -> dict[str, Any]:
    return dict.fromkeys(names.split(), True) | {name: one for name, one in nested.items() if one}


def _each(fields: dict[str, Any]) -> dict[str, Any]:
    return {"__all__": fields}


def _select_fields(version: int) -> dict[str, Any]:
    """Return the fields that a version covers, in the form of pydantic's `include`."""
    has_texts = version == 1
    revision, arm = _fields("name uri digest requirements"), _fields("total bad")
    test = _fields(
        "metric comparison margin alpha_harm alpha_safe min_samples min_coverage lowest highest"
        " in_target_unit source max_burst detects_late_harm maturity assumes_random_labels min_days"
    )
    evidence = _fields(
        "verdict e_harm e_safe e_harm_max e_safe_max windows samples safe_samples harm safe below"
        " strata table_then layers safe_layers products spread safe_spread"
        " bets starts bursts segments overall_safe repeats undecided sources paired",
        stable=arm,
        candidate=arm,
        pairs=_fields("worse same better unlabelled both_wrong"),
        table=_fields("names stable candidate shares"),
        worth=_each(_fields("count total squares")),
        labels=version > 1,
    )
    gate = _fields(
        "cursor blind_since seen_at wanted users by_user doubt",
        test=test,
        evidence=evidence,
        coverage=_each(_fields("matured labelled wrong users")),
        error=has_texts,
        backtest=_fields(
            "terms concern is_best has_passed matches_live",
            refit=_fields("result"),
            facts=_fields("at stable anchor rows labels submission"),
            evidence=_fields("verdict samples paired"),
        ),
    )
    attempt = _fields(
        "number outcome peak_weight ended_at losses",
        revision=revision,
        anchor=revision,
        cause=has_texts,
    )
    step = _fields("name kind weight mirror seconds gates")
    followed = _each(_fields("ignored", state=gate))
    scoring = _fields("until shadow_end default_percent mirror unready_since", gates=followed)
    follow_up = _fields(
        "baseline attempt until split_end undo_attempt is_refit",
        gates=followed,
        scoring=scoring,
        earlier=_each(_fields("name", gates=followed)),
    )
    return _fields(
        "deployment phase since attempt step step_since weight mirror epoch peak_weight going_back"
        " blind_since unready_since stable_away drift_since steady_since rejected last_action"
        " new_inputs accepted objective interruption outages kept_findings kept_pauses"
        " is_withheld withholdings retried refits_withdrawn_at",
        holds=_each(_fields("key kind forbids max_weight actions newer_than")),
        waivers=_each(_fields("key kind subjects verb by at max_weight")),
        progress=_fields(
            "serial edited",
            finished=_each(step),
            current=step,
            postponed=_each(step),
            proofs=_each(_fields("gate definition weight")),
        ),
        manual_pause=_fields("action"),
        identities=True,
        undo_target=revision,
        earlier_undo_target=revision,
        follow_up=follow_up,
        previous_follow_up=_fields("baseline attempt until"),
        stable=revision,
        candidate=revision,
        previous=revision,
        standby=revision,
        waiting=_fields("since", revision=revision),
        preview=_fields("stage since testers action"),
        pause=_fields("reason since", message=has_texts),
        retreat=_fields("outcome", cause=has_texts),
        gates=_each(gate),
        history=_each(attempt),
        message=has_texts,
        stable_silent_since=version > 1,
    )


_FIELDS_V1, _FIELDS_V2 = _select_fields(1), _select_fields(2)


def make_portable(status: Status) -> Status:
    """Return the status without the digits that depend on the processor or the math library.

    A logarithm can differ in its last bit. The log wealth of each alternative is therefore removed,
    and the e-values, which summarize it, are rounded. Counts and verdicts stay exact.
    """
    return map_gate_states(status, lambda one: replace(one, evidence=_round_evidence(one.evidence)))


def _round_evidence(evidence: Evidence) -> Evidence:
    columns = tuple(
        replace(
            column,
            segments=tuple(one._replace(e_harm=_round(one.e_harm)) for one in column.segments),
        )
        for column in evidence.segments
    )
    e_values = {name: _round(getattr(evidence, name)) for name in _E_VALUES}
    sources = tuple(
        replace(one, e_harm=_round(one.e_harm), wealth=(), layers=()) for one in evidence.sources
    )
    changes: dict[str, Any] = _NO_LOG_WEALTH | e_values
    return replace(evidence, segments=columns, sources=sources, **changes)


def _round(e_value: float) -> float:
    return float(f"{e_value:.{_E_VALUE_DIGITS}g}")


def _round_params(plain: Any, *, is_e_value: bool = False) -> Any:
    if isinstance(plain, dict):
        return {
            name: _round_params(one, is_e_value=name in _E_VALUE_PARAMS)
            for name, one in plain.items()
        }
    if isinstance(plain, list):
        return [_round_params(one, is_e_value=is_e_value) for one in plain]
    return _round(plain) if is_e_value and isinstance(plain, float) else plain


def _list_codes(status: Status) -> dict[str, Any]:
    return {
        path: message_to_dict(text) if isinstance(text, Message) else None
        for path, text in list_texts(status)
    }


def _hash(status: Status, codes: dict[str, Any]) -> str:
    values = dump_status(status, include=_FIELDS_V2)
    return hashlib.sha256(values + json.dumps(codes, sort_keys=True).encode()).hexdigest()


def compute_digest(status: Status) -> str:
    """Return the digest of a status, which is the same on every processor. It covers no prose."""
    return _hash(make_portable(status), _round_params(_list_codes(status)))


def compute_digest_v2(status: Status) -> str:
    """Return the digest of version 2, which covers every name, code and bit of a number."""
    return _hash(status, _list_codes(status))


def compute_digest_v1(status: Status) -> str:
    """Return the digest of version 1, which covers texts instead of codes."""
    return hashlib.sha256(dump_status(status, include=_FIELDS_V1)).hexdigest()
