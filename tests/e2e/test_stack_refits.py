"""Weekly refits on the node, on real flights. No client submits a label.

`make refits` runs these tests, in this order.
"""

import pandas as pd
import pytest
from support.eventually import eventually
from support.stack.flights import MINUTES, MODEL, FlightPlan, deploy, read_year, upload_source
from support.stack.installation import NAMESPACE
from support.stack.rollout import Deployment
from support.stack.training import read_aliases
from support.stack.users import Users

pytestmark = pytest.mark.timeout(1500)


def read_table(version):
    """Return the rows of a version. Each has one more week."""
    rows = read_year()[::10].drop(columns="month")
    end = pd.Timestamp("2013-05-06", tz="UTC") + pd.Timedelta(weeks=version)
    return rows[pd.to_datetime(rows["time_hour"]) < end]


def retrain(stack, trainer, rows):
    upload_source(trainer, rows)
    done = stack.sluice("retrain", MODEL, "--force", "-n", NAMESPACE)
    assert done.returncode == 0, done.stderr


@pytest.fixture(scope="module")
def deployment(stack, trainer):
    found = Deployment(stack=stack, name=MODEL)
    upload_source(trainer, read_table(1))
    deploy(stack, "refits.yaml")
    found.await_phase("Healthy", f"models:/{MODEL}/1")
    Users(stack=stack, plan=FlightPlan(unit=MINUTES, labels=False)).start()
    return found


@pytest.mark.parametrize("version", [2, 3, 4])
def test_a_routine_refit_is_promoted_without_labels(stack, trainer, deployment, version):
    with stack.timed(f"refit {version}: until the promotion"):
        retrain(stack, trainer, read_table(version))
        status = deployment.await_phase("Healthy", f"models:/{MODEL}/{version}", within=480)
    assert status["history"][-1]["code"] == "PromotedAsRefit"
    eventually(lambda: read_aliases(MODEL).get("champion") == str(version), every=1.0)


def test_a_run_with_a_changed_unit_serves_no_client(stack, trainer, deployment):
    rows = read_table(5)
    is_new = ~rows.index.isin(read_table(4).index)
    retrain(stack, trainer, rows.assign(dep_delay=rows["dep_delay"] * (1 + 59 * is_new)))

    def read_check():
        status = deployment.status()
        assert status.get("candidate", {}).get("uri") == f"models:/{MODEL}/5", status
        assert status.get("backtest", {}).get("refit"), status
        return status

    status = eventually(read_check, within=480, every=1.0)
    assert status["backtest"]["refit"] == "Unusual"
    assert "'dep_delay' seems to have another unit" in status["backtest"]["refitMessage"]
    users = Users(stack=stack, plan=FlightPlan(unit=MINUTES))
    seconds = len(users.seen())
    eventually(lambda: len(users.seen()) > seconds + 90, within=240, every=5.0)
    assert status["candidate"]["name"] not in {revision for revision, _ in users.totals()}
    assert deployment.status()["stable"]["uri"] == f"models:/{MODEL}/4"
