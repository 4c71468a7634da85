"""Addresses, variables and versions."""

import pytest
from sluice_topics.address import Brokers, Topic
from sluice_topics.errors import TopicError
from sluice_topics.formats import Decoder
from sluice_topics.ranges import TopicVersion
from sluice_topics.settings import build_client_settings, read_timeout

BROKERS = Brokers.parse("kafkas://kafka.example")


def test_address_has_several_servers_and_a_default_port():
    topic = Topic.parse("kafkas://a.example,[::1]:9093/shop.orders")
    assert (topic.brokers.uses_tls, topic.name) == (True, "shop.orders")
    assert str(topic) == "kafkas://a.example:9092,[::1]:9093/shop.orders"


@pytest.mark.parametrize(
    "address",
    [
        "kafka://a.example:9092",
        "kafka:///orders",
        "kafka://a.example:99999/orders",
        "kafka://a.example/orders/0",
        "kafka://a.example/..",
        "http://a.example/orders",
        "kafka://me:hunter2@a.example/orders",
        "kafka://me:1/hunter2@a.example/orders",
        "kafka://a.example/orders?password=hunter2",
    ],
)
def test_invalid_address_is_refused_without_showing_a_password(address):
    with pytest.raises(TopicError) as raised:
        Topic.parse(address)
    assert raised.value.code == "InvalidTopicAddress"
    assert "hunter2" not in str(raised.value)


def test_password_comes_from_a_file(tmp_path):
    (file := tmp_path / "password").write_text("s3cret \n")
    variables = {"SLUICE_KAFKA_USERNAME": "me", "SLUICE_KAFKA_PASSWORD_FILE": str(file)}
    settings = build_client_settings(BROKERS, variables)
    assert (settings["security.protocol"], settings["sasl.password"]) == ("SASL_SSL", "s3cret ")


@pytest.mark.parametrize(
    "variables",
    [
        {"USERNAME": "me"},
        {"USERNAME": "me", "PASSWORD": "hunter2", "MECHANISM": "GSSAPI"},
        {
            "USERNAME": "me",
            "PASSWORD": "hunter2",
            "MECHANISM": "OAUTHBEARER",
            "OAUTH_TOKEN_URL": "",
        },
        {"MECHANISM": "AWS_MSK_IAM"},
        {"PASSWORD_FILE": "/missing/password"},
        {"CA": "/etc/ca.pem"},
        {"KEY": "-----BEGIN hunter2"},
        {"TIMEOUT": "30s"},
        {"REGISTRY_URL": "https://me:hunter2@registry.example"},
    ],
)
def test_invalid_variable_is_named(variables):
    environment = {f"SLUICE_KAFKA_{name}": value for name, value in variables.items()}
    with pytest.raises(TopicError, match=list(environment)[-1]) as raised:
        _ = (
            build_client_settings(BROKERS, environment),
            read_timeout(environment),
            Decoder(environment),
        )
    assert "hunter2" not in str(raised.value)


@pytest.mark.parametrize("text", ["a-B_1/0:0-5", "id/0:0-120=118/10:40-90=0/skipped=2"])
def test_version_survives_its_text(text):
    assert TopicVersion.parse(text).format() == text


@pytest.mark.parametrize("text", ["412", "id", "id/0:5-5", "id/0:0-5/0:5-9", "id/0:0-5,1:0-5"])
def test_other_text_is_not_a_version(text):
    with pytest.raises(TopicError, match="not a version of a topic"):
        TopicVersion.parse(text)


@pytest.mark.parametrize(("kept", "code"), [((3, 9), "OffsetsRemoved"), ((2, 8), "UnknownOffsets")])
def test_a_version_needs_its_first_and_its_last_offset(kept, code):
    version = TopicVersion(topic_id="id", ranges={0: (2, 9)})
    version.require_available("orders", "id", {0: (2, 9)})
    with pytest.raises(TopicError) as caught:
        version.require_available("orders", "id", {0: kept})
    assert caught.value.code == code
