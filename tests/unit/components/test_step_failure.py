"""A step reports the failures that a retry cannot fix."""

import pytest
from sluice_components.errors import (
    AcceptanceError,
    DeployError,
    RegistryUnavailableError,
    SourceError,
    StoreUnavailableError,
)
from sluice_components.ingest.stage import ingest_plain
from sluice_components.retry import retry
from sluice_components.step_failure import is_permanent, report_permanent_failure
from sluice_kube.errors import ForbiddenError, UnavailableError

MISSING = SourceError("a.csv: no such file", code="FileNotFound")
DENIED = StoreUnavailableError("AWS Error ACCESS_DENIED during HeadObject operation")


@pytest.fixture
def in_kubeflow(monkeypatch):
    monkeypatch.setenv("_KFP_RUNTIME", "true")
    monkeypatch.setenv("KFP_POD_NAME", "step")


@pytest.mark.parametrize(
    "error",
    [MISSING, DENIED, AcceptanceError(), ForbiddenError(), DeployError(code="ModelNotPromoted")],
)
def test_errors_in_the_input_are_permanent(error):
    assert is_permanent(error)


@pytest.mark.parametrize(
    "error",
    [
        StoreUnavailableError("AWS Error NETWORK_CONNECTION"),
        RegistryUnavailableError(),
        SourceError(code="SourceChanged"),
        UnavailableError("timeout"),
        DeployError(code="RolloutTimeout"),
        OSError(),
    ],
)
def test_outages_and_unknown_errors_are_retried(error):
    assert not is_permanent(error)


def test_kubeflow_gets_the_cause_as_the_termination_message(in_kubeflow, tmp_path, capsys):
    with pytest.raises(SystemExit) as ended, report_permanent_failure(tmp_path / "log"):
        raise MISSING
    assert ended.value.code == 1
    assert (tmp_path / "log").read_text() == f"Failed permanently: {MISSING}"
    assert str(MISSING) in capsys.readouterr().err


def test_a_long_message_keeps_its_start_within_the_kubelets_limit(in_kubeflow, tmp_path):
    with pytest.raises(SystemExit), report_permanent_failure(tmp_path / "log"):
        raise SourceError("\N{ROCKET}" * 5000)
    assert (tmp_path / "log").stat().st_size <= 4096
    assert (tmp_path / "log").read_text().startswith("Failed permanently")


def test_an_outage_writes_no_termination_message(in_kubeflow, tmp_path):
    with pytest.raises(RegistryUnavailableError), report_permanent_failure(tmp_path / "log"):
        raise RegistryUnavailableError
    assert not (tmp_path / "log").exists()


def test_a_step_in_a_plain_pod_logs_the_mark_and_keeps_its_error(monkeypatch, tmp_path, capsys):
    monkeypatch.setenv("_KFP_RUNTIME", "true")
    monkeypatch.delenv("KFP_POD_NAME", raising=False)
    schema = [{"name": "a", "type": "float"}]
    with pytest.raises(SourceError):
        ingest_plain(str(tmp_path), {"path": "a.csv"}, [], schema, str(tmp_path / "raw"))
    assert "\nFailed permanently: " in capsys.readouterr().err


def test_a_step_does_not_wait_for_rejected_credentials():
    def read():
        raise DENIED

    slept = []
    with pytest.raises(StoreUnavailableError):
        retry(read, StoreUnavailableError, (1.0,), slept.append)
    assert slept == []
