"""The stored form of a status follows from the fields of its classes."""

from dataclasses import dataclass, fields
from datetime import datetime

import pytest
from sluice_core.api.holds import ManualPause
from sluice_core.api.status import ModelDeploymentStatus
from sluice_core.message import Message, get_code
from sluice_core.phase import Outcome
from sluice_operator.controller.stored_records import dump_record, parse_record
from sluice_operator.rollout.replay import status_from_json, status_to_json
from sluice_operator.rollout.status import FollowUp, PendingRollback, Scoring, Status
from support.rollout.specs import NOW


def test_a_new_field_is_stored_and_restored_without_further_code():
    @dataclass(frozen=True, kw_only=True)
    class LaterStatus(Status):
        warmed_at: datetime | None = None

    later = LaterStatus(deployment="a", warmed_at=NOW)
    assert dump_record(later).keys() == {"warmedAt"}
    assert parse_record(LaterStatus, dump_record(later), deployment="a") == later
    assert parse_record(LaterStatus, {}, deployment="a").warmed_at is None


def test_every_stored_field_is_in_the_schema():
    stored = {one.name for one in fields(Status) if "is_apart=True" not in repr(one.type)}
    assert stored <= ModelDeploymentStatus.model_fields.keys()


def test_a_status_beyond_the_limits_of_the_crd_is_restored_whole():
    status = Status(deployment="a", rejected=("r" * 200,) * 1001, last_action="1." * 300)
    assert parse_record(Status, dump_record(status), deployment="a") == status
    assert status_from_json(status_to_json(status)) == status


def test_a_long_cause_is_truncated_and_keeps_its_code():
    retreat = PendingRollback(outcome=Outcome.ROLLED_BACK, cause=Message("GateHarm", "é" * 9000))
    cause = parse_record(PendingRollback, dump_record(retreat)).cause
    assert (get_code(cause), len(cause) <= 4096) == ("GateHarm", True)


def test_a_manual_pause_without_details_is_restored():
    status = Status(deployment="a", manual_pause=ManualPause())
    assert parse_record(Status, dump_record(status), deployment="a") == status


def test_a_follow_up_without_an_attempt_is_restored():
    assert parse_record(FollowUp, {"baseline": "a-1", "until": NOW.isoformat()}).attempt == 0


def test_a_record_without_a_required_key_is_rejected():
    stored = dump_record(Scoring(since=NOW, until=NOW, shadow_end=0, default_percent=10))
    del stored["mirrorPercent"]
    with pytest.raises(KeyError, match="mirrorPercent"):
        parse_record(Scoring, stored)
