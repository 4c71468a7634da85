"""Connections to a real broker: TLS, SASL, and each way in which they fail."""

import socket
import time

import pytest
from confluent_kafka import Producer
from sluice_topics.address import Brokers, Topic
from sluice_topics.cluster import Cluster
from sluice_topics.errors import TopicError
from sluice_topics.ranges import TopicVersion
from sluice_topics.reading import iter_records
from sluice_topics.settings import build_producer_settings
from support.kafka.broker import PASSWORD, USERNAME
from support.kafka.tokens import run_token_server
from support.serving.process import free_ports

LOGIN = {"SLUICE_KAFKA_USERNAME": USERNAME, "SLUICE_KAFKA_PASSWORD": PASSWORD}


@pytest.fixture(scope="module")
def topic(broker) -> str:
    name = broker.create_topic()
    broker.produce(name, [{"n": 1}, {"n": 2}])
    return name


@pytest.fixture
def trust(broker) -> dict[str, str]:
    return {"SLUICE_KAFKA_CA_FILE": str(broker.certificate)}


def connect(broker, listener: str, environment: dict[str, str]) -> Cluster:
    scheme = "kafkas" if listener.endswith("SSL") else "kafka"
    return Cluster(Brokers.parse(f"{scheme}://{broker.find_listener(listener)}"), environment)


def fail(cluster: Cluster, topic: str) -> TopicError:
    with pytest.raises(TopicError) as raised:
        cluster.describe(topic)
    assert f"{cluster.brokers}/{topic}" in str(raised.value)
    return raised.value


@pytest.mark.parametrize(
    ("listener", "mechanism"),
    [("SASL_PLAINTEXT", ""), ("SASL_SSL", "scram-sha-256"), ("SASL_SSL", "PLAIN")],
)
def test_password_is_accepted(broker, topic, trust, listener, mechanism):
    cluster = connect(broker, listener, LOGIN | trust | {"SLUICE_KAFKA_MECHANISM": mechanism})
    assert cluster.describe(topic).offsets == {0: (0, 2)}


def test_client_certificate_is_accepted(broker, topic, trust):
    identity = {
        "SLUICE_KAFKA_CERTIFICATE": broker.certificate.read_text(),
        "SLUICE_KAFKA_KEY_FILE": str(broker.certificate.with_name("key.pem")),
    }
    assert connect(broker, "SSL", trust | identity).describe(topic).offsets == {0: (0, 2)}


@pytest.mark.parametrize("mechanism", ["", "PLAIN"])
def test_wrong_password_is_reported_and_not_shown(broker, topic, trust, mechanism):
    wrong = {"SLUICE_KAFKA_PASSWORD": "hunter2", "SLUICE_KAFKA_MECHANISM": mechanism}
    error = fail(connect(broker, "SASL_SSL", LOGIN | trust | wrong), topic)
    assert (error.code, error.is_temporary) == ("KafkaAuthentication", False)
    assert "hunter2" not in str(error)


def test_untrusted_certificate_is_refused(broker, topic):
    assert fail(connect(broker, "SASL_SSL", LOGIN), topic).code == "KafkaTls"


def test_missing_client_certificate_is_reported(broker, topic, trust):
    # with TLS 1.3 the client may see the closed connection before the alert
    assert fail(connect(broker, "SSL", trust), topic).code in {"KafkaTls", "BrokerUnavailable"}


def test_missing_login_names_the_variable(broker, topic):
    cluster = connect(broker, "SASL_PLAINTEXT", {"SLUICE_KAFKA_TIMEOUT": "1"})
    assert "SLUICE_KAFKA_USERNAME" in str(fail(cluster, topic))


def test_unknown_topic_is_not_created(broker):
    assert fail(Cluster(Brokers.parse(broker.url), {}), "misspelled").code == "UnknownTopic"
    broker.create_topic()  # the controller handles requests in order
    assert "misspelled" not in broker.list_topics()


def test_refused_connection_fails_without_waiting_for_the_timeout():
    brokers = Brokers.parse(f"kafka://127.0.0.1:{free_ports(1)[0]}")
    error = fail(Cluster(brokers, {"SLUICE_KAFKA_TIMEOUT": "3600"}), "orders")
    assert (error.code, error.is_temporary) == ("BrokerUnavailable", True)
    assert "Connection refused" in str(error)


def test_silent_server_times_out():
    with socket.create_server(("127.0.0.1", 0)) as silent:
        brokers = Brokers.parse(f"kafka://127.0.0.1:{silent.getsockname()[1]}")
        error = fail(Cluster(brokers, {"SLUICE_KAFKA_TIMEOUT": "0.2"}), "orders")
    assert error.code == "BrokerUnavailable"


def test_one_refused_bootstrap_server_is_tolerated(broker, topic):
    brokers = Brokers.parse(f"kafka://127.0.0.1:{free_ports(1)[0]},{broker.address}")
    assert Cluster(brokers, {}).describe(topic).offsets == {0: (0, 2)}


@pytest.fixture
def oauth(trust):
    with run_token_server() as url:
        yield (
            LOGIN
            | trust
            | {"SLUICE_KAFKA_OAUTH_TOKEN_URL": url, "SLUICE_KAFKA_OAUTH_SCOPE": "kafka"}
        )


def test_oauth_client_writes_gzip_in_a_transaction_and_reads_it(broker, oauth):
    cluster, name = connect(broker, "SASL_SSL", oauth), broker.create_topic()
    environment = oauth | {"SLUICE_KAFKA_COMPRESSION": "gzip"}
    producer = Producer(
        build_producer_settings(cluster.brokers, environment, transactional_id=name)
    )
    producer.init_transactions(60)
    producer.begin_transaction()
    producer.produce(name, b"a" * 1000)
    producer.commit_transaction(60)
    version = TopicVersion(topic_id=cluster.describe(name).id, ranges={0: (0, 1)})
    ((message,),) = iter_records(Topic(cluster.brokers, name), version, oauth)
    assert message.value() == b"a" * 1000
    (segment,) = broker.certificate.parent.glob(f"data/{name}-0/*.log")
    assert b"\x1f\x8b\x08" in segment.read_bytes()


@pytest.mark.parametrize("name", ["PASSWORD", "OAUTH_SCOPE"])
def test_oauth_refusal_of_the_issuer_or_the_broker_is_reported(broker, topic, oauth, name):
    error = fail(connect(broker, "SASL_SSL", oauth | {f"SLUICE_KAFKA_{name}": "hunter2"}), topic)
    assert error.code == "KafkaAuthentication"
    assert "hunter2" not in str(error)


def test_a_refusal_of_the_issuer_before_the_first_request_is_reported(broker, topic, oauth):
    wrong = {"SLUICE_KAFKA_PASSWORD": "hunter2", "SLUICE_KAFKA_TIMEOUT": "3"}
    cluster = connect(broker, "SASL_SSL", oauth | wrong)
    time.sleep(1)  # the client asks for its token at once, and reports the refusal only once
    assert fail(cluster, topic).code == "KafkaAuthentication"
