"""A stable revision that cannot restart is reported, and its healthy replacement serves."""

import shutil

import httpx
import pytest
from sluice_operator.backend.local.supervisor import CRASH_LOOP
from support.eventually import START_SECONDS, eventually
from support.local.world import WATCHED_HALF, laptop_in

pytestmark = pytest.mark.stress


@pytest.fixture
def laptop(tmp_path):
    """An installation that was restarted without the package that it served."""
    with laptop_in(tmp_path, in_process=True) as laptop:
        laptop.serve_first()
        laptop.sluice("down")
        shutil.rmtree(laptop.folder / "packages" / str(laptop.packages))
        laptop.up()
        yield laptop


def test_a_dead_stable_is_reported_and_does_not_block_its_replacement(laptop):
    seen = laptop.until(lambda seen: seen["failed"])
    assert seen["phase"] == "Degraded"
    assert seen["message"].startswith(seen["stable"])
    assert CRASH_LOOP in seen["message"]
    assert seen["failed"][seen["stable"]] in seen["message"]
    assert str(laptop.folder / "packages" / str(laptop.packages)) in seen["message"]
    assert "Degraded" in laptop.sluice("rollout", "watch", "loans")

    candidate = laptop.apply(laptop.package(), **WATCHED_HALF)

    eventually(lambda: laptop.ask().status_code == httpx.codes.OK, within=START_SECONDS, every=0.2)
    seen = laptop.until(lambda seen: (seen["observed"] or {}).get("weights") == {candidate: 100})
    assert seen["stable"] != candidate
    assert "promote --full" in seen["message"]
    laptop.sluice("rollout", "promote", "--full", "loans")
    laptop.until(lambda seen: seen["stable"] == candidate)
