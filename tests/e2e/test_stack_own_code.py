"""A team's own step, training function and check on the node. `make refits` runs these."""

from contextlib import chdir

import pytest
import yaml
from support.eventually import eventually
from support.stack.flights import MINUTES, MODEL, read_flights, upload_source
from support.stack.image_pod import kubectl
from support.stack.installation import NAMESPACE
from support.stack.objects import list_objects
from support.stack.rollout import Deployment
from support.stack.training import BUCKET

pytestmark = pytest.mark.timeout(1500)

CODE = """
from sklearn.linear_model import LogisticRegression


def drop_long_flights(rows):
    return rows[rows.distance < 2000]


def add_features(rows):
    return rows[["dep_delay"]].assign(is_evening=rows.hour > 17)


def fit(X, y):
    assert X.distance.max() < 2000, "the step did not run"
    model = LogisticRegression().fit(add_features(X), y)
    return lambda rows: model.predict_proba(add_features(rows))


def is_accurate(rows):
    return (rows.prediction == rows.late).mean() > 0.8
"""
IN_PODS = """
import os
import socket


def drop_rare(rows):
    assert "AWS_SECRET_ACCESS_KEY" not in os.environ
    assert "drop-rare" in socket.gethostname()
    return rows[rows.side != "both"]


def has_two_sides(rows):
    return set(rows.side) == {"left", "right"}
"""
NUMBERS = ["dep_delay", "distance", "hour"]
PROJECT = {
    "name": MODEL,
    "source": {"path": "flights.csv"},
    "schema": [{"name": name, "type": "float"} for name in (*NUMBERS, "arr_delay")],
    "target": {"column": "arr_delay", "above": 15, "name": "late"},
    "steps": [{"function": "team.drop_long_flights"}],
    "features": {"numeric": NUMBERS},
    "split": {"method": "stratified", "holdout": 0.2},
    "estimator": {"function": "team.fit"},
    "checks": {"own": ["team.is_accurate"]},
    "register": {"alias": "challenger"},
}
SMALL = {"cpu": "100m", "memory": "256Mi"}  # the node has two cores
CLUSTER = {"base": f"s3://{BUCKET}/raw", "steps": {"train": SMALL, "evaluate": SMALL}}


def test_own_code_is_trained_served_and_retrained_on_a_schedule(stack, trainer, tmp_path):
    def run(*words):
        with chdir(tmp_path):
            done = stack.sluice(*words, "-n", NAMESPACE)
        assert done.returncode == 0, done.stderr

    (tmp_path / "team.py").write_text(CODE)
    (tmp_path / "sluice.yaml").write_text(yaml.safe_dump(PROJECT))
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(CLUSTER))
    upload_source(trainer, read_flights(MINUTES)[:4000])
    run("train")
    run("rollout", "init", MODEL, "--retrain")
    file = tmp_path / f"{MODEL}.yaml"
    manifest = yaml.safe_load(file.read_text())
    manifest["spec"]["retraining"] |= {"schedule": "* * * * *", "minInterval": "10s"}
    file.write_text(yaml.safe_dump(manifest))
    upload_source(trainer, read_flights(MINUTES)[:8000])

    kubectl("apply", "--server-side", "-f", str(tmp_path / f"{MODEL}-retraining.yaml"))
    run("apply", "-f", str(file))

    def read_candidate():
        status = Deployment(stack=stack, name=MODEL).status()
        assert status.get("stable", {}).get("uri") == f"models:/{MODEL}/1", status
        assert status.get("candidate", {}).get("uri") == f"models:/{MODEL}/2", status
        assert status["phase"] not in {"Preparing", "RollingBack"}, status
        return status

    eventually(read_candidate, within=600, every=2.0)
    first, *_ = list_objects("trainingruns", NAMESPACE)
    assert (first["spec"]["cause"], first["status"]["state"]) == ("Schedule", "Succeeded")


def test_a_step_and_a_check_run_in_their_own_pods_without_credentials(trainer):
    (home := trainer.folder / "own").mkdir()
    (home / "team.py").write_text(IN_PODS)

    found = trainer.train(
        "own", steps=[{"function": "team.drop_rare"}], checks={"own": ["team.has_two_sides"]}
    )

    assert found["model"].endswith("/1"), found
