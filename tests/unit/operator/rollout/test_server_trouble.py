"""Servers that are retired early, described wrongly, or applied in quick succession."""

import time
from collections import Counter
from dataclasses import replace
from datetime import timedelta

import pytest
from sluice_core.api.defaults import apply_defaults
from sluice_core.phase import Phase
from sluice_core.rules_version import CURRENT_RULES
from sluice_core.types import Action, ActionVerb
from sluice_ledger.records import Prediction
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_operator.controller.server_limits import describe_exposure
from sluice_operator.evidence.label_checks import describe_gap
from sluice_operator.evidence.ledger import LedgerEvidence
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.queries import build_queries
from sluice_operator.rollout.revision import build_revision
from sluice_operator.rollout.status import Interruption, Pause, PauseReason, Recovery
from support.ledger.rows import answered
from support.rollout.specs import NOW, sight, spec, status, window

FIRST_RULES = 1
RESPONSE = {"score": "p", "classes": ["0", "1"]}
OLD = {"url": "http://old.invalid", "version": "1", "allowMirroring": True, "response": RESPONSE}
NEW = OLD | {"url": "http://new.invalid", "version": "2"}
FIRST, SECOND = (build_revision("churn", spec(model=one)) for one in (OLD, NEW))
BAKING = status(phase=Phase.BAKING, stable=SECOND, previous=FIRST, candidate=None, weight=0)
AWAY = Pause(reason=PauseReason.STABLE_AWAY, since=NOW, message="")


def observe(before, *ready):
    return sight(ready=frozenset(one.name for one in ready), routes=before.routing.routes)


def prepare(model, rules=CURRENT_RULES, **changes):
    candidate = build_revision("churn", wanted := spec(model=model, **changes))
    before = status(phase=Phase.PREPARING, stable=FIRST, candidate=candidate, step=0, weight=0)
    return decide(wanted, before, replace(observe(before, FIRST, candidate), rules=rules)).status


@pytest.mark.parametrize("before", [BAKING, status(stable=FIRST, candidate=SECOND, pause=AWAY)])
def test_a_restart_does_not_move_clients_to_a_retired_server(before):
    before = replace(before, unready_since=NOW - timedelta(minutes=1))
    assert decide(spec(model=NEW), before, observe(before)).routing.routes == before.routing.routes
    assert decide(spec(model=NEW), before, observe(before, FIRST)).status.retreat


def test_undo_and_revert_need_the_previous_server():
    seen, undo = observe(BAKING, SECOND), Action(id="1", verb=ActionVerb.UNDO, revision=SECOND.name)
    refused = decide(spec(model=NEW), BAKING, replace(seen, actions=(undo,)))
    assert "start it first" in refused.events[-1].message
    assert refused.status.stable == decide(spec(model=OLD), BAKING, seen).status.stable == SECOND


def test_harm_extends_the_bake_until_the_previous_server_returns():
    held = replace(BAKING, since=NOW - timedelta(days=9))
    seen = replace(observe(held, SECOND), windows=(window(candidate=100),) * 9)
    held = decide(spec(model=NEW), held, seen).status
    assert (held.phase, "start it to roll back" in held.message) == (Phase.BAKING, True)
    assert decide(spec(model=NEW), held, observe(held, FIRST, SECOND)).status.stable == FIRST


@pytest.mark.parametrize(
    "edit", [{"classes": ["1", "0"]}, {"positive": "0"}, {"score": "q"}, {"threshold": "0.2"}]
)
def test_a_correction_is_immediate_for_stable_and_no_advantage_for_a_candidate(edit):
    fixed = {"response": RESPONSE | edit}
    assert prepare(OLD | fixed).phase is Phase.PROMOTING
    assert f"response.{next(iter(edit))}" in prepare(NEW | fixed).retreat.cause
    assert not prepare(NEW | fixed, compatibility={"accept": ["output/prediction"]}).retreat


@pytest.mark.parametrize("edit", [{"url": NEW["url"]}, {"request": {"timeoutSeconds": 9}}])
def test_a_change_that_clients_can_notice_is_no_correction(edit):
    assert prepare(OLD | edit).phase is not Phase.PROMOTING


@pytest.mark.parametrize(
    ("changes", "first"),
    [
        ({"model": NEW}, OLD),
        ({"model": NEW | {"version": "1"}}, NEW),
        ({"model": NEW | {"baseline": {"version": "2", "url": NEW["url"]}}}, NEW),
        (
            {
                "model": NEW | {"baseline": {"version": "1", "url": OLD["url"]}},
                "strategy": {"type": "Immediate"},
                "gates": [],
            },
            NEW,
        ),
    ],
)
def test_only_an_explicit_choice_replaces_the_first_server(changes, first):
    before = status(phase=Phase.INITIALIZING, stable=None, candidate=FIRST, weight=0)
    between = decide(spec(**changes), before, observe(before)).status  # it ends a replaced attempt
    after = decide(spec(**changes), between, observe(between)).status
    assert after.candidate.server.url == first["url"]


@pytest.mark.parametrize(
    ("common", "rare", "is_gap"),
    [(9900, 80, True), (5000, 0, True), (9800, 96, False), (1000, 4, False), (0, 0, False)],
)
def test_sampling_and_scattered_failures_are_no_gap_in_a_class(common, rare, is_gap):
    assert bool(describe_gap(Counter(a=9900, b=100), Counter(a=common, b=rare))) == is_gap


@pytest.mark.parametrize(("rows", "cause"), [(1, "repeated ID"), (1000, "10 of the 10 rows")])
def test_a_relayed_shadow_reports_missing_pairs(tmp_path, rows, cause):
    gates = [{"name": "quality", "metric": "Detection", "positive": "1", "comparison": "Paired"}]
    wanted = apply_defaults(spec(model=NEW, strategy={"type": "Shadow"}, gates=gates))
    shadow = status(stable=FIRST, candidate=SECOND, weight=0, mirror=100, step=1, gates={})
    (query,) = (one for one in build_queries(wanted, shadow) if one.copies is not None)
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        source = LedgerEvidence(lambda: ledger)
        query = replace(query, cursor=source.windows("churn", (query,))[0].cursor, copies=1000)
        ledger.append_predictions(
            Prediction(
                request_id=str(n),
                row=0,
                deployment="churn",
                revision=one.name,
                prediction=str(int(n % 100 == 99)),
                mirrored=one is SECOND,
                confidence=None,
                at=time.time(),
            )
            for n in range(rows)
            for one in (FIRST, SECOND)
            if one is FIRST or n % 100 != 99
        )
        assert cause in source.windows("churn", (query,))[0].error


def test_opening_other_paths_runs_no_steps_and_renames_no_stored_revision():
    opened = OLD | {"request": {"otherPaths": ["/"]}}
    assert prepare(opened).phase is Phase.PROMOTING
    assert prepare(opened, FIRST_RULES).phase is not Phase.PROMOTING
    assert prepare(opened).candidate.name == "churn-e44ff7b9"  # as in 0.3.0


@pytest.mark.parametrize(
    ("credentials", "access", "is_open"),
    [
        (None, None, False),
        (None, {"anonymous": True}, True),
        ("Secret", None, True),
        ("Secret", {"anonymous": True}, True),
        ("Caller", None, False),
        (None, {"tokens": {}}, False),
    ],
)
def test_a_secret_that_signs_in_every_caller_is_reported(credentials, access, is_open):
    model = OLD | {"secretName": "key", "request": {"credentials": credentials}}
    serving = status(stable=build_revision("churn", spec(model=model)), candidate=SECOND)
    assert bool(describe_exposure(spec(model=NEW, access=access), serving)) == is_open


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("is_paused", [False, True])
def test_rows_that_were_not_mirrored_are_no_gap(tmp_path, is_paused, restarts):
    gates = [{"name": "quality", "metric": "Detection", "positive": "1", "comparison": "Paired"}]
    wanted = apply_defaults(spec(model=NEW, strategy={"type": "Shadow"}, gates=gates))
    shadow = status(stable=FIRST, candidate=SECOND, weight=0, mirror=100, step=1, gates={})
    held = Interruption(recovery=next(iter(Recovery)), since=shadow.since, weight=0, mirror=100)
    paused = replace(shadow, mirror=0, interruption=held) if is_paused else shadow
    periods = [(shadow, "", 2), (shadow, "0001", 2), (paused, "1", 1), (shadow, "", 2)]
    with SqliteLedger(tmp_path / "ledger.db") as ledger:
        source, cursor = LedgerEvidence(lambda: ledger), ""
        for period, (state, classes, models) in enumerate([*periods, periods[1]]):
            if restarts and period == len(periods):
                source = LedgerEvidence(lambda: ledger)
            ledger.append_predictions(
                answered(f"{period}-{n}", one.name, said=said, mirrored=one is SECOND)
                for n, said in enumerate(classes * 60)
                for one in (FIRST, SECOND)[:models]
            )
            (query,) = (one for one in build_queries(wanted, state) if one.copies is not None)
            (window,) = source.windows("churn", (replace(query, cursor=cursor),))
            cursor = window.cursor
    assert ("fix its failures" in window.error) != is_paused
