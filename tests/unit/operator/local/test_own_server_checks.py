"""What stops a user's own server before it gets traffic."""

import pytest
from sluice_core.api.server import Server
from sluice_core.errors import SpecError
from sluice_core.phase import Phase
from sluice_operator.backend.local.model_servers import check_server
from sluice_operator.backend.local.supervisor import MISSES_LOST, Health, ProgramState
from sluice_operator.rollout.decide import decide
from sluice_operator.rollout.revision import build_revision
from support.rollout.specs import CANDIDATE_URI, sight, spec, status

OLD = {"url": "http://localhost:1", "version": "1", "allowMirroring": True}
OLD |= {"response": {"prediction": "p", "classes": ["0", "1"]}}
NEW, PACKAGE = OLD | {"version": "2"}, {"uri": CANDIDATE_URI}


def prepare(old, new, **changes):
    stable, candidate = (build_revision("churn", spec(model=one)) for one in (old, new))
    before = status(phase=Phase.PREPARING, stable=stable, candidate=candidate, step=0, weight=0)
    return decide(spec(model=new, **changes), before, sight()).status


@pytest.mark.parametrize(
    ("old", "new", "remedy"),
    [
        (PACKAGE, NEW, "under a new name"),
        (OLD, PACKAGE, "under a new name"),
        (OLD, NEW | {"request": {"path": "/v2"}}, "request.serverPath: /v2"),
        (OLD, NEW, "a second URL"),
        (OLD, NEW | {"url": "http://127.0.0.1:1/"}, "a second URL"),
    ],
)
def test_an_incomparable_candidate_needs_the_immediate_strategy(old, new, remedy):
    assert remedy in prepare(old, new).retreat.cause
    assert prepare(old, new, strategy={"type": "Immediate"}, gates=[]).retreat is None


@pytest.mark.parametrize(
    "new",
    [
        NEW | {"url": "http://localhost:2"},
        NEW | {"request": {"serverPath": "/v2"}},
        OLD | {"request": {"timeoutSeconds": 60}},
    ],
)
def test_another_server_or_other_settings_are_rolled_out(new):
    assert prepare(OLD, new).retreat is None


@pytest.mark.parametrize(
    ("fields", "code"),
    [({"image": f"a@sha256:{0:064}"}, "ImageNeedsCluster"), ({"secretName": "a"}, "MissingSecret")],
)
def test_local_mode_refuses_an_image_and_a_missing_secret(tmp_path, fields, code):
    with pytest.raises(SpecError) as raised:
        check_server(Server.model_validate(fields), tmp_path)
    assert raised.value.code == code


def test_a_relay_that_waits_for_its_server_is_not_restarted():
    state = ProgramState().after_start(7).after_health_check(Health(ready=True))
    for _ in range(MISSES_LOST):
        state = state.after_health_check(Health(ready=False, waiting="it is unreachable"))
    assert (state.is_hung, state.pending_reason) == (False, "it is unreachable")
