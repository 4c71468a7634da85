import json
import time

import pytest
from pydantic import ValidationError
from sluice_console.front_login import KEY_SECONDS, TokenVerifier, map_identity
from sluice_console.problems import RefusalError
from sluice_console.settings import Impersonation
from support.gateway.identity_provider import ALGORITHMS, ISSUER, IdentityProvider
from support.kube.control_plane_identity import Authority

SETTINGS = Impersonation(
    client_id="sluice",
    jwks_uri="https://127.0.0.1:1/keys",
    prefix="oidc:",
    users=("*",),
    groups=("releasers", "auditors"),
)
OWNER = {"email": "owner@example.com"}


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    """A provider, and the settings that lead to its keys."""
    authority, provider = Authority.fresh(), IdentityProvider("ES256")
    files = authority.server("127.0.0.1").write(tmp_path_factory.mktemp("provider"), "tls")
    with provider.serve(*files) as uri:
        trust = {"jwks_uri": uri, "ca_bundle": authority.certificate.decode()}
        yield provider, SETTINGS.model_copy(update=trust)


def refuse(call, *arguments):
    with pytest.raises(RefusalError) as raised:
        call(*arguments)
    return raised.value.status, str(raised.value)


def test_a_token_is_verified_with_whichever_key_signed_it(served):
    provider, settings = served
    signers = [IdentityProvider(one) for one in ALGORITHMS]
    provider.jwks = json.dumps({"keys": [one.jwk for one in (*signers, provider)]})
    verifier = TokenVerifier(ISSUER, settings)
    for one in signers:
        assert verifier.verify(one.sign("sluice", **OWNER))["email"] == OWNER["email"]


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"exp": int(time.time()) - 60}, "expired"),
        ({"exp": None}, '"exp"'),
        ({"aud": "another"}, "audience"),
        ({"iss": "https://other.example"}, "issuer"),
        ({"alg": "none"}, "alg"),
        ({"alg": "HS256"}, "alg"),
    ],
    ids=["expired", "endless", "audience", "issuer", "unsigned", "symmetric"],
)
def test_an_invalid_token_is_refused_with_the_cause(served, changes, cause):
    provider, settings = served
    status, message = refuse(
        TokenVerifier(ISSUER, settings).verify, provider.sign("sluice", **changes)
    )
    assert status == 401
    assert cause in message


def test_keys_follow_a_rotation_and_outlast_an_outage(served):
    (provider, settings), now = served, [0.0]
    verifier, old = TokenVerifier(ISSUER, settings, lambda: now[0]), provider.sign("sluice")
    verifier.verify(old)
    provider.rotate()
    now[0] += KEY_SECONDS
    assert "did not sign it" in refuse(verifier.verify, old)[1]
    keys, provider.jwks = provider.jwks, "unavailable"
    now[0] += KEY_SECONDS
    assert verifier.verify(provider.sign("sluice"))["iss"] == ISSUER
    provider.jwks = keys


def test_a_provider_with_an_untrusted_certificate_verifies_nothing(served):
    provider, settings = served
    other = settings.model_copy(update={"ca_bundle": Authority.fresh().certificate.decode()})
    status, message = refuse(TokenVerifier(ISSUER, other).verify, provider.sign("sluice"))
    assert status == 503
    assert "front.login.caBundle" in message


@pytest.mark.parametrize(
    ("groups", "expected"),
    [
        (["system:masters", "staff", "releasers"], ["oidc:releasers"]),
        ("auditors", ["oidc:auditors"]),
        ("former-auditors", []),
        (None, []),
    ],
)
def test_names_get_the_prefix_and_only_listed_groups_are_kept(groups, expected):
    identity = map_identity(OWNER | {"groups": groups}, SETTINGS)
    assert identity == ("oidc:owner@example.com", expected)


def test_a_claim_can_be_nested():
    settings = SETTINGS.model_copy(update={"groups_claim": "realm_access.roles"})
    claims = OWNER | {"realm_access": {"roles": ["auditors"]}}
    assert map_identity(claims, settings)[1] == ["oidc:auditors"]


@pytest.mark.parametrize(
    ("claims", "changes", "cause"),
    [
        ({}, {}, "no name"),
        ({"email": "a\r\nImpersonate-Group: b"}, {}, "no name"),
        ({"email": "owner@example.com "}, {}, "reserved"),
        ({"email": "system:admin"}, {}, "reserved"),
        (OWNER | {"email_verified": False}, {}, "not verified"),
        (OWNER | {"tid": "tenant"}, {}, "not verified"),
        (OWNER, {"users": ("tester@example.com",)}, "console.impersonation.users"),
    ],
)
def test_an_account_that_must_not_be_impersonated_is_refused(claims, changes, cause):
    status, message = refuse(map_identity, claims, SETTINGS.model_copy(update=changes))
    assert status == 403
    assert cause in message


@pytest.mark.parametrize("prefix", ["", "system:", "sys"])
def test_a_prefix_that_could_form_a_built_in_name_is_rejected(prefix):
    with pytest.raises(ValidationError, match="prefix"):
        Impersonation.model_validate(SETTINGS.model_dump() | {"prefix": prefix})
