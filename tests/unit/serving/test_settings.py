import pytest
from sluice_serving.errors import SettingsError
from sluice_serving.settings import load_settings, read_on_refused_package
from support.messages import raises

GOOD = {"deployment": "loans", "revision": "loans-1", "digest": "sha256:" + "0" * 64}


def test_a_ledger_and_a_spool_enable_recording():
    both = GOOD | {"ledger": "sqlite:///l.db", "spool": "spool"}
    assert load_settings(both).records_predictions


def test_without_a_ledger_nothing_is_recorded():
    assert not load_settings(GOOD | {"spool": "spool"}).records_predictions


def test_a_ledger_without_a_spool_is_rejected():
    with raises(SettingsError, "InvalidSettings", "ledger", "spool"):
        load_settings(GOOD | {"ledger": "sqlite:///l.db"})


@pytest.mark.parametrize(
    ("extra", "problem"),
    [
        ({}, "parameters.extra: deployment: Field required; revision: Field required"),
        (GOOD | {"digest": "sha256:12"}, "digest: String should match"),
        (GOOD | {"refusal": "shrug"}, "refusal: Input should be 'fail' or 'stay'"),
        (GOOD | {"spol": "x"}, "spol: Extra inputs are not permitted"),
    ],
)
def test_invalid_settings_are_reported_by_field(extra, problem):
    with raises(SettingsError, "InvalidSettings", problem):
        load_settings(extra)


@pytest.mark.parametrize(
    ("name", "deployment", "revision"),
    [
        ("churn-4f2a91c3_1", "churn", "churn-4f2a91c3"),
        ("churn-4f2a91c3", "churn", "churn-4f2a91c3"),
        ("late-flights-4f2a91c3_12", "late-flights", "late-flights-4f2a91c3"),
        ("churn_2", "churn", "churn"),
        ("late-flights", "late-flights", "late-flights"),
    ],
)
def test_the_model_name_determines_deployment_and_revision(name, deployment, revision):
    settings = load_settings({}, name=name)
    assert (settings.deployment, settings.revision) == (deployment, revision)


def test_parameters_override_the_environment_which_overrides_the_name():
    environ = {"SLUICE_DEPLOYMENT": "env", "SLUICE_LEDGER": "sqlite:///e.db", "SLUICE_SPOOL": "e"}
    settings = load_settings({"spool": "p"}, name="churn-4f2a91c3_1", environ=environ)
    assert settings.deployment == "env"
    assert settings.revision == "churn-4f2a91c3"
    assert (settings.ledger, settings.spool) == ("sqlite:///e.db", "p")


def test_a_seldon_core_1_pod_is_identified_by_its_environment():
    environ = {
        "SELDON_DEPLOYMENT_ID": "churn",
        "PREDICTOR_ID": "churn-4f2a91c3",
        "SLUICE_SPOOL": "spool",
        "PREDICTIVE_UNIT_PARAMETERS": (
            '[{"name":"digest","type":"STRING","value":"sha256:%s"},'
            '{"name":"mirrored","type":"BOOL","value":"true"},'
            '{"name":"ledger","type":"STRING","value":"sqlite:///l.db"},'
            '{"name":"model_uri","type":"STRING","value":"/mnt/models"}]' % ("0" * 64)
        ),
    }
    settings = load_settings({}, name="model", environ=environ)
    assert (settings.deployment, settings.revision) == ("churn", "churn-4f2a91c3")
    assert settings.digest == GOOD["digest"]
    assert settings.mirrored
    assert settings.records_predictions


def test_an_unknown_parameter_is_rejected():
    environ = {"PREDICTIVE_UNIT_PARAMETERS": '[{"name":"digset","value":"sha256:00"}]'}
    with pytest.raises(SettingsError, match="digset: Extra inputs are not permitted"):
        load_settings({}, name="model", environ=environ)


@pytest.mark.parametrize("text", ["{", "3", '[{"name": "digest"}]'])
def test_parameters_that_seldon_would_not_write_are_rejected(text):
    with raises(SettingsError, "InvalidParameters", "PREDICTIVE_UNIT_PARAMETERS", repr(text)):
        load_settings({}, name="model", environ={"PREDICTIVE_UNIT_PARAMETERS": text})


@pytest.mark.parametrize("extra", [{}, {"refusal": "fail"}, {"refusal": "shrug"}])
def test_a_rejected_package_fails_the_load_unless_refusal_is_stay(extra):
    assert read_on_refused_package(extra) == "fail"
    assert read_on_refused_package({"refusal": "stay"}) == "stay"
