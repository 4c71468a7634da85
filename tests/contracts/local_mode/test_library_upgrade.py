"""A rollout from scikit-learn 1.2 and pandas 1.5 to the installed libraries, and back.

uv downloads the old libraries from the package index. The tests run in this order.
"""

import json
import shlex
import shutil
import subprocess
import sys
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pandas as pd
import psutil
import pytest
import sluice
from sluice.services.installation.target import Target
from sluice.services.rollouts.status import open_rollouts
from sluice_package.environment.build import build_environment
from support.cli.command_line import sluice as run
from support.eventually import eventually
from support.models.generations import OLD, POLICY, draw, enter_project, train

pytestmark = pytest.mark.filterwarnings("ignore::sluice.SluiceWarning")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("upgrade")
    with enter_project(folder):
        client = sluice.Client()
        old, new = train(client, build_environment(OLD)), train(client, sys.executable)
        try:
            client.deploy(old.model, policy=POLICY).wait()
            yield SimpleNamespace(client=client, folder=folder, old=old, new=new)
        finally:
            client.down()


def read_traffic():
    return open_rollouts(Target()).find("risk")["status"]["traffic"]


def is_serving(site, version):
    found = site.client.predict("risk", draw(1)[:50])["confidence"]
    return np.allclose(found, version.expected, rtol=0, atol=1e-6)


def test_servers_and_batches_predict_as_the_old_libraries_do(site):
    assert is_serving(site, site.old)
    assert not is_serving(site, site.new)
    site.client.predict_batch("risk", "sample.csv", "out.parquet")
    found = pd.read_parquet("out.parquet")["confidence"][:50]
    np.testing.assert_allclose(found, site.old.expected, rtol=0, atol=1e-12)


def test_the_upgrade_passes_a_backtest_and_a_shadow(site):
    rollout = site.client.deploy(site.new.model)
    eventually(lambda: read_traffic().get("mirrorPercent") == 100, within=180, every=0.5)
    assert "Safe" in rollout.status().backtest
    rows = draw(3, 400)
    site.client.label(site.client.predict("risk", rows)["request_id"], rows["y"])
    rollout.wait(timeout=120)
    assert is_serving(site, site.new)


def test_the_doctor_finds_a_broken_undo_target_and_its_advice_works(site):
    shutil.rmtree("environments")
    done = run(site.folder, "doctor", "--only", "models", "-o", "json")
    stable, undo = json.loads(done.stdout)["findings"]
    assert (done.returncode, stable["verdict"], undo["verdict"]) == (1, "ok", "failure")
    assert undo["object"] == "risk: undo target models:/risk/1"
    assert is_serving(site, site.new)
    assert run(site.folder, *shlex.split(undo["next"])[1:]).returncode == 0
    assert not site.client.doctor(only="models").failed


def test_an_undo_returns_to_the_old_libraries(site):
    site.client.rollout("risk").undo()
    eventually(lambda: is_serving(site, site.old), within=120, every=2)


def test_the_dockerfile_builds_an_environment_that_the_model_finds(site, monkeypatch):
    assert run(site.folder, "environment", "image", site.old.model.uri, "--to", "image").stdout
    text = Path("image/Dockerfile").read_text().replace("/opt/environments", "image")
    (step,) = (one.split()[2:] for one in text.splitlines() if "environment.build" in one)
    monkeypatch.setenv("SLUICE_ENVIRONMENTS", "image")
    subprocess.run([sys.executable, *step], check=True)
    found = sluice.load_model(site.old.model).predict(draw(1)[:50])["confidence"]
    np.testing.assert_allclose(found, site.old.expected, rtol=0, atol=1e-12)


def test_a_server_whose_worker_cannot_restart_is_not_reported_as_ready(site):
    shutil.rmtree("environments")
    assert is_serving(site, site.old)
    for child in psutil.Process().children(recursive=True):
        with suppress(psutil.NoSuchProcess):
            if " ".join(child.cmdline()).startswith(str(site.folder / "environments")):
                child.kill()
    eventually(
        lambda: (
            "environment create" in run(site.folder, "rollout", "get", "risk", "-o", "json").stdout
        ),
        every=1,
    )
    site.client.create_environment("risk")
    eventually(lambda: run(site.folder, "ask", "risk", "sample.csv").returncode == 0, every=1)
