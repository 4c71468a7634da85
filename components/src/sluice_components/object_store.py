"""Client settings for Amazon S3 and compatible stores, from variables and the AWS profile."""

import os
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, Final

from sluice_base.environment import set_defaults
from sluice_base.masking import hide_passwords

from sluice_components.errors import SourceError

ENDPOINTS: Final = ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3", "MLFLOW_S3_ENDPOINT_URL")
"""Environment variables that specify a custom S3 endpoint."""
CHECKSUMS: Final = ("AWS_REQUEST_CHECKSUM_CALCULATION", "AWS_RESPONSE_CHECKSUM_VALIDATION")
CHECKSUM_DEFAULTS: Final = dict.fromkeys(CHECKSUMS, "when_required")


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreSettings:
    """The settings that Arrow's S3 client does not find by itself."""

    region: str
    endpoint: str
    """The URL of a custom endpoint, or empty for Amazon S3."""
    options: Mapping[str, Any] = field(repr=False)
    """Further arguments for Arrow: the profile's CA bundle and addressing style."""
    credentials: Any = field(repr=False)
    """The profile's botocore credentials, or None if Arrow finds the credentials itself."""

    @property
    def can_expire(self) -> bool:
        """Whether the keys are those of an assumed role."""
        return hasattr(self.credentials, "refresh_needed")

    def find_keys(self) -> dict[str, Any]:
        """Return the keys as arguments for Arrow. Keys that expire soon are renewed first.

        Raises:
            SourceError: The role cannot be assumed.
        """
        if self.credentials is None:
            return {}
        with _profile_errors():
            keys = self.credentials.get_frozen_credentials()
        return {
            "access_key": keys.access_key,
            "secret_key": keys.secret_key,
            "session_token": keys.token,
        }


def read_store_settings() -> StoreSettings:
    """Return the S3 settings. As in the AWS CLI, variables take precedence over the profile.

    Raises:
        SourceError: The profile does not exist or is invalid.
    """
    with _profile_errors():
        session = _open_session()
        region = os.environ.get("AWS_REGION") or session.get_config_variable("region")
        return StoreSettings(
            region=region or "us-east-1",
            endpoint=_find_endpoint(session),
            options=_find_connection_options(session),
            credentials=_find_profile_credentials(session),
        )


@contextmanager
def _profile_errors() -> Iterator[None]:
    from botocore.exceptions import (  # type: ignore[import-untyped]  # noqa: PLC0415 - slow
        BotoCoreError,
        ClientError,
    )

    try:
        yield
    except (BotoCoreError, ClientError) as error:
        raise SourceError(
            f"cannot use the AWS profile: {hide_passwords(str(error))}",
            hint="check AWS_PROFILE, and run `aws configure list`",
            code="InvalidAwsProfile",
        ) from error


def disable_extra_checksums() -> None:
    """Disable the checksums that boto3 1.36 introduced, if a custom endpoint is set.

    Since that version, boto3 adds a checksum to every write, as a trailer over TLS, which many
    stores reject. Some also return the whole object's checksum for a range request, which Arrow
    treats as corruption. Variables that are already set are left unchanged.

    Source: `request_checksum_calculation` in botocore's `configprovider`
    """
    if any(os.environ.get(name) for name in ENDPOINTS) or _has_profile_endpoint():
        set_defaults(CHECKSUM_DEFAULTS)


def _open_session() -> Any:
    from botocore.session import Session  # type: ignore[import-untyped]  # noqa: PLC0415 - slow

    session = Session()
    # Keys in variables need no profile, and a container often inherits the name of an absent one.
    if os.environ.get("AWS_ACCESS_KEY_ID") and session.profile not in session.available_profiles:
        return Session(session_vars={"profile": (None, None, None, None)})
    return session


def _has_profile_endpoint() -> bool:
    config = os.environ.get("AWS_CONFIG_FILE") or "~/.aws/config"
    if not os.path.isfile(os.path.expanduser(config)):  # noqa: PTH111, PTH113 - may lack a home
        return False
    from botocore.exceptions import BotoCoreError  # noqa: PLC0415 - slow

    with suppress(BotoCoreError):  # the client that needs the profile reports this
        return bool(_find_endpoint(_open_session()))
    return False


def _find_endpoint(session: Any) -> str:
    """Return the endpoint from the variables, the profile's `services`, or the profile itself."""
    if session.get_config_variable("ignore_configured_endpoint_urls"):
        return ""
    if endpoint := os.environ.get("AWS_ENDPOINT_URL_S3") or os.environ.get("AWS_ENDPOINT_URL"):
        return endpoint
    profile = session.get_scoped_config()
    services = session.full_config.get("services", {}).get(profile.get("services"), {})
    return str(services.get("s3", {}).get("endpoint_url") or profile.get("endpoint_url", ""))


def _find_connection_options(session: Any) -> dict[str, Any]:
    options: dict[str, Any] = {}
    if bundle := session.get_config_variable("ca_bundle"):
        options["tls_ca_file_path"] = os.path.expanduser(bundle)  # noqa: PTH111 - may lack a home
    if (session.get_config_variable("s3") or {}).get("addressing_style") == "virtual":
        options["force_virtual_addressing"] = True
    return options


def _find_profile_credentials(session: Any) -> Any:
    """Resolve the profile's keys or role. Arrow itself renews SSO and process credentials."""
    has_login = session.get_scoped_config().keys() & {"aws_access_key_id", "role_arn"}
    if os.environ.get("AWS_ACCESS_KEY_ID") or not has_login:
        return None
    return session.get_credentials()
