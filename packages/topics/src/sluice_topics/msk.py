"""Tokens for the IAM authentication of Amazon MSK, from AWS's own signer."""

import re
from collections.abc import Callable, Mapping
from importlib import import_module

from sluice_topics.address import Brokers
from sluice_topics.errors import TopicError


def build_token_callback(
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
