"""The settings of Kafka clients, from the `SLUICE_KAFKA_*` variables.

The results contain credentials, so they must not be logged or stored.
"""

import math
import re
from collections.abc import Callable, Mapping
from importlib import import_module
from pathlib import Path
from typing import Any, Final

from sluice_topics.address import Brokers
from sluice_topics.errors import TopicError

PREFIX: Final = "SLUICE_KAFKA_"
MECHANISMS: Final = ("SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN", "OAUTHBEARER", "AWS_MSK_IAM")
"""The SASL mechanisms. The first is the default, because it does not send the password."""
CODECS: Final = ("lz4", "gzip", "snappy", "zstd", "none")
"""The compression codecs of producers. The first is the default."""
DEFAULT_TIMEOUT_SECONDS: Final = 30.0
_TLS_SETTINGS: Final = {
    "CA": "ssl.ca.pem",
    "CERTIFICATE": "ssl.certificate.pem",
    "KEY": "ssl.key.pem",
    "KEY_PASSWORD": "ssl.key.password",
}
_OAUTH_SETTINGS: Final = {
    "OAUTH_TOKEN_URL": "sasl.oauthbearer.token.endpoint.url",
    "OAUTH_SCOPE": "sasl.oauthbearer.scope",
    "OAUTH_EXTENSIONS": "sasl.oauthbearer.extensions",
    "OAUTH_CA": "https.ca.pem",
}
_REGISTRY_SETTINGS: Final = ("REGISTRY_URL", "REGISTRY_USERNAME", "REGISTRY_PASSWORD")
VARIABLES: Final = tuple(
    PREFIX + name
    for name in (
        "USERNAME",
        "PASSWORD",
        "MECHANISM",
        *_TLS_SETTINGS,
        *_REGISTRY_SETTINGS,
        "TIMEOUT",
        *_OAUTH_SETTINGS,
    )
)
"""The variables that reading a topic can need. Each is optional."""


def read_setting(environment: Mapping[str, str], name: str) -> str:
    """Return the text of the file at `SLUICE_KAFKA_<name>_FILE`, or else `SLUICE_KAFKA_<name>`.

    Raises:
        TopicError: The file cannot be read.
    """
    if not (file := environment.get(f"{PREFIX}{name}_FILE")):
        return environment.get(PREFIX + name, "").rstrip("\r\n")
    try:
        return Path(file).read_text(encoding="utf-8").rstrip("\r\n")
    except (OSError, UnicodeDecodeError) as error:
        cause = getattr(error, "strerror", "it is not a text file")
        message = f"Cannot read {file}, the file in {PREFIX}{name}_FILE: {cause}"
        raise TopicError(message, code="InvalidKafkaSetting") from None


def read_timeout(environment: Mapping[str, str]) -> float:
    """Return how many seconds a client waits for a server that does not respond."""
    try:
        seconds = float(read_setting(environment, "TIMEOUT") or DEFAULT_TIMEOUT_SECONDS)
    except ValueError:
        seconds = math.nan
    if not 0 < seconds <= 3600:  # noqa: PLR2004 - librdkafka's limit for a request
        message = f"{PREFIX}TIMEOUT must be a number of seconds above 0 and up to 3600"
        raise TopicError(message, code="InvalidKafkaSetting")
    return seconds


def build_client_settings(brokers: Brokers, environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the settings that all clients share. Pass `error_cb` to see connection errors.

    Raises:
        TopicError: A variable is invalid or incomplete.
    """
    login = _read_login(brokers, environment)
    protocol = ("SASL_" if login else "") + ("SSL" if brokers.uses_tls else "PLAINTEXT")
    return {
        "bootstrap.servers": ",".join(brokers.servers),
        "security.protocol": protocol,
        "client.id": "sluice",
        "allow.auto.create.topics": False,
        "enable.metrics.push": False,
        "reconnect.backoff.max.ms": 2000,
        "log_level": 0,
        **login,
        **(_read_certificates(environment) if brokers.uses_tls else {}),
    }


def build_consumer_settings(
    brokers: Brokers, environment: Mapping[str, str], *, group: str
) -> dict[str, Any]:
    """Return the settings of a consumer that reads committed records with bounded memory.

    It commits no offsets automatically. `auto.offset.reset` is `error`, so that records which
    retention removed are reported: a partition without a committed offset needs an explicit start.
    """
    return build_client_settings(brokers, environment) | {
        "group.id": group,
        "isolation.level": "read_committed",
        "enable.auto.commit": False,
        "auto.offset.reset": "error",
        "check.crcs": True,
        "queued.max.messages.kbytes": 16 * 1024,
        "fetch.max.bytes": 8 * 2**20,
        "fetch.queue.backoff.ms": 10,  # the default pauses for a second whenever the queue is full
        "fetch.wait.max.ms": 100,
    }


def build_producer_settings(
    brokers: Brokers, environment: Mapping[str, str], *, transactional_id: str = ""
) -> dict[str, Any]:
    """Return the settings of an idempotent producer that partitions keys as Java clients do."""
    return build_client_settings(brokers, environment) | {
        "enable.idempotence": True,
        "partitioner": "murmur2_random",
        "compression.type": _read_choice(environment, "COMPRESSION", CODECS) or CODECS[0],
        "queue.buffering.max.kbytes": 64 * 1024,
        **({"transactional.id": transactional_id} if transactional_id else {}),
    }


def _read_choice(environment: Mapping[str, str], name: str, choices: tuple[str, ...]) -> str:
    stated = read_setting(environment, name).lower()
    found = next((one for one in choices if one.lower() == stated), "")
    if stated and not found:
        message = f"{PREFIX}{name} must be one of {', '.join(choices)}"
        raise TopicError(message, code="InvalidKafkaSetting")
    return found


def _read_login(brokers: Brokers, environment: Mapping[str, str]) -> dict[str, Any]:
    stated = read_setting(environment, "MECHANISM").upper()
    if stated == "AWS_MSK_IAM":
        callback = _build_token_callback(brokers, environment)
        return {"sasl.mechanism": "OAUTHBEARER", "oauth_cb": callback}
    username, password = _read_pair(environment, "USERNAME", "PASSWORD")
    if stated == "OAUTHBEARER" or (not stated and read_setting(environment, "OAUTH_TOKEN_URL")):
        return _read_oauth(environment, username, password)
    if not username:
        return {}
    mechanism = _read_choice(environment, "MECHANISM", MECHANISMS) or MECHANISMS[0]
    return {"sasl.mechanism": mechanism, "sasl.username": username, "sasl.password": password}


def _read_oauth(environment: Mapping[str, str], client: str, secret: str) -> dict[str, str]:
    """Use the client credentials grant. The Kafka client requests and renews the tokens."""
    values = {name: read_setting(environment, name) for name in _OAUTH_SETTINGS}
    if not client or not values["OAUTH_TOKEN_URL"].startswith(("https://", "http://")):
        raise TopicError(
            f"OAuth needs the URL of the token endpoint in {PREFIX}OAUTH_TOKEN_URL, the client ID "
            f"in {PREFIX}USERNAME and the client secret in {PREFIX}PASSWORD",
            code="InvalidKafkaSetting",
        )
    return {
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.method": "oidc",
        "sasl.oauthbearer.client.id": client,
        "sasl.oauthbearer.client.secret": secret,
        **{_OAUTH_SETTINGS[name]: value for name, value in values.items() if value},
    }


def _read_certificates(environment: Mapping[str, str]) -> dict[str, str]:
    _read_pair(environment, "CERTIFICATE", "KEY")
    values = {name: read_setting(environment, name) for name in _TLS_SETTINGS}
    for name in ("CA", "CERTIFICATE", "KEY"):
        if values[name] and "-----BEGIN" not in values[name]:
            raise TopicError(
                f"{PREFIX}{name} is not in PEM format. Set it to the PEM text, "
                f"or set {PREFIX}{name}_FILE to the path of a PEM file",
                code="InvalidKafkaSetting",
            )
    return {_TLS_SETTINGS[name]: value for name, value in values.items() if value}


def _read_pair(environment: Mapping[str, str], first: str, second: str) -> tuple[str, str]:
    values = read_setting(environment, first), read_setting(environment, second)
    if any(values) and not all(values):
        message = f"Set both {PREFIX}{first} and {PREFIX}{second}, or neither"
        raise TopicError(message, code="InvalidKafkaSetting")
    return values


def _build_token_callback(
    brokers: Brokers, environment: Mapping[str, str]
) -> Callable[[str], tuple[str, float]]:
    """Return the Kafka client's `oauth_cb`, which signs with the default AWS credentials.

    Raises:
        TopicError: TLS is off, the region is unknown, or the signer is not installed.
    """
    found = re.search(r"\.([a-z0-9-]+)\.amazonaws\.com", brokers.servers[0])
    region = found[1] if found else environment.get("AWS_REGION")
    if not (brokers.uses_tls and region):
        raise TopicError(
            "SLUICE_KAFKA_MECHANISM=AWS_MSK_IAM needs a kafkas:// address, and AWS_REGION if the "
            "address has no region",
            code="InvalidKafkaSetting",
        )
    try:
        signer = import_module("aws_msk_iam_sasl_signer.MSKAuthTokenProvider")
    except ImportError:
        message = "AWS_MSK_IAM needs AWS's signer. Install aws-msk-iam-sasl-signer-python"
        raise TopicError(message, code="InvalidKafkaSetting") from None

    def sign(_: str) -> tuple[str, float]:
        token, expiry_milliseconds = signer.generate_auth_token(region)
        return token, expiry_milliseconds / 1000

    try:
        sign("")  # the Kafka client would report only a timeout
    except Exception as error:  # noqa: BLE001 - botocore's errors, which need not be installed
        raise TopicError(
            f"AWS_MSK_IAM cannot sign a token: {error}", code="KafkaAuthentication"
        ) from None
    return sign
