import pytest
from sluice_ledger.server.settings import Settings, SettingsError, settings_of
from support.messages import raises

NEEDED = {
    "SLUICE_LEDGER_DATABASE": "postgresql+psycopg://sluice:secret@db/ledger",
    "SLUICE_LEDGER_TOKENS_FILE": "/etc/sluice/tokens.json",
}


def refused(**variables: str) -> str:
    with raises(SettingsError, "InvalidSettings") as error:
        settings_of(NEEDED | variables)
    return str(error.value)


def test_two_settings_are_enough():
    settings = settings_of(NEEDED | {"PATH": "/bin", "SLUICE_LEDGER_PORT": ""})
    assert isinstance(settings, Settings)
    assert (settings.port, settings.retention_days) == (8080, None)


def test_a_missing_setting_is_named_with_its_purpose():
    with raises(SettingsError, "InvalidSettings") as error:
        settings_of({})
    lines = str(error.value).splitlines()
    assert [line.split(":")[0] for line in lines] == list(NEEDED)
    assert " ".join(Settings.model_fields["tokens_file"].description.split()) in lines[1]


def test_every_problem_has_a_line_of_its_own():
    said = refused(SLUICE_LEDGER_PORT="high", SLUICE_LEDGER_RETENTION_DAYS="0")
    assert len(said.splitlines()) == 2
    port, days = said.splitlines()
    assert port.startswith("SLUICE_LEDGER_PORT: Input should be a valid integer")
    assert "'0'" in days


def test_a_typo_is_reported_with_a_suggestion():
    assert "SLUICE_LEDGER_RETENTION_DAYS" in refused(SLUICE_LEDGER_RETENTION_DAY="3")


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("PORT", "tcp://10.0.0.7:8080"),
        ("SERVICE_HOST", "10.0.0.7"),
        ("PORT_8080_TCP_ADDR", "10.0.0.7"),
    ],
)
def test_kubernetes_service_link_variables_are_recognised(name, value):
    assert "enableServiceLinks: false" in refused(**{f"SLUICE_LEDGER_{name}": value})


def test_client_variables_are_ignored():
    assert settings_of(NEEDED | {"SLUICE_LEDGER_TOKEN_FILE": "/x", "SLUICE_LEDGER_TOKEN": "y"})


def test_the_password_of_the_database_is_not_shown():
    settings = settings_of(NEEDED)
    assert "secret" not in repr(settings)
    assert "secret" not in refused(SLUICE_LEDGER_PORT="x")
