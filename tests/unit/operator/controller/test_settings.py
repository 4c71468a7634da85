"""Settings are parsed strictly: an unknown or invalid variable is rejected by name."""

import pytest
from sluice_core.errors import SpecError
from sluice_operator.controller.settings import Settings, settings_of, settings_shown
from support.messages import raises


def refusal(**environment):
    with pytest.raises(SpecError) as error:
        settings_of(environment)
    return str(error.value)


def test_unset_variables_get_defaults():
    known = settings_of({"PATH": "/usr/bin", "SLUICE_PROMETHEUS_URL": ""})
    assert known.prometheus_url == ""
    assert (known.workers, known.poll_seconds, known.namespaces) == (8, 5.0, ())
    assert known.identity


def test_comma_separated_lists_and_numbers_are_parsed():
    known = settings_of(
        {"SLUICE_NAMESPACES": " shop , bank,", "SLUICE_WORKERS": "16", "SLUICE_POLL_SECONDS": "0.5"}
    )
    assert known.namespaces == ("shop", "bank")
    assert (known.workers, known.poll_seconds) == (16, 0.5)


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("PROMETHEUS_URL", "prometheus:9090"),
        ("PROMETHEUS_URL", "ftp://prometheus"),
        ("MLFLOW_URL", "http://"),
        ("PROMETHEUS_NAMESPACE_LABEL", "name space"),
        ("WORKERS", "0"),
        ("WORKERS", "65"),
        ("WORKERS", "many"),
        ("POLL_SECONDS", "0.1"),
        ("POLL_SECONDS", "301"),
        ("POLL_SECONDS", "nan"),
        ("CHECKPOINT_SECONDS", "0"),
        ("HEALTH_PORT", "65536"),
        ("METRICS_PORT", "-1"),
        ("LOG_FORMAT", "xml"),
        ("LOG_LEVEL", "LOUD"),
    ],
)
def test_an_invalid_value_is_rejected_with_its_name_and_value(name, value):
    said = refusal(**{f"SLUICE_{name}": value})
    assert said.startswith(f"SLUICE_{name}: ")
    assert value in said


def test_an_unknown_name_is_rejected_with_the_closest_match():
    with raises(SpecError, "UnknownSetting", "SLUICE_LEDGR", "SLUICE_LEDGER"):
        settings_of({"SLUICE_LEDGR": "x"})
    with raises(SpecError, "UnknownSetting", "SLUICE_ZZZ") as error:
        settings_of({"SLUICE_ZZZ": "x"})
    assert str(error.value).count("SLUICE_") == 1


def test_all_errors_are_reported_at_once():
    said = refusal(SLUICE_WORKERS="0", SLUICE_LOG_LEVEL="LOUD", SLUICE_FOO="1").splitlines()
    assert {line.split(":")[0] for line in said} == {
        "SLUICE_WORKERS",
        "SLUICE_LOG_LEVEL",
        "SLUICE_FOO",
    }


def test_settings_are_immutable():
    with pytest.raises(ValueError, match="frozen"):
        Settings().workers = 3


def test_displayed_settings_contain_no_password():
    known = settings_of(
        {
            "SLUICE_PROMETHEUS_URL": "https://reader:Low%3ATide@prometheus:9090/at",
            "SLUICE_PROMETHEUS_HEADERS": "X-Api-Key: LowTide, X-Scope-OrgID: shop",
            "SLUICE_MLFLOW_URL": "http://LowTide@mlflow:5000",
            "SLUICE_LEDGER": "postgresql+psycopg://ledger:Low/Tide@db/ledger?password=LowTide",
            "SLUICE_ENVOY_ADMIN_URLS": "http://a:LowTide@one:9003,http://two:9003",
        }
    )
    shown = settings_shown(known)
    assert not [text for text in shown.values() if "Low" in text]
    assert shown["prometheus_url"] == "https://***@prometheus:9090/at"
    assert "X-Scope-OrgID" in shown["prometheus_headers"]


def test_a_url_with_a_password_may_come_from_a_file(tmp_path):
    file = tmp_path / "mlflow"
    file.write_text("http://reader:LowTide@mlflow:5000\n")
    assert settings_of({"SLUICE_MLFLOW_URL_FILE": str(file)}).mlflow_url.endswith("@mlflow:5000")
    with raises(SpecError, "ConflictingSettings", "SLUICE_MLFLOW_URL ", "SLUICE_MLFLOW_URL_FILE"):
        settings_of({"SLUICE_MLFLOW_URL_FILE": str(file), "SLUICE_MLFLOW_URL": "http://mlflow"})
    assert "No such file" in refusal(SLUICE_LEDGER_FILE=str(tmp_path / "none"))


def test_the_error_for_an_invalid_url_omits_its_password():
    said = refusal(SLUICE_PROMETHEUS_URL="prometheus://reader:LowTide@prometheus")
    assert said.startswith("SLUICE_PROMETHEUS_URL: ")
    assert "LowTide" not in said


def test_variables_of_the_development_tools_are_ignored():
    tools = {"SLUICE_NODE_HOME": "/node", "SLUICE_PROMETHEUS_HOME": "/prometheus"}
    assert settings_of(tools).workers == settings_of({}).workers
