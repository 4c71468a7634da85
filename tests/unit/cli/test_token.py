"""`sluice token` in local mode, and the access checks of `apply`, `up` and `ask`."""

import hashlib
import json
import os
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import pytest
from sluice.services.installation.local.router import find_router
from sluice.services.installation.target import Target
from sluice.services.serving.tokens import create_token
from sluice_operator.local_mode.home import Home
from sluice_operator.local_mode.lock import hold_lock
from support.cli.command_line import complete, sluice
from support.cli.printed import assert_error, assert_line
from support.local.simulated import wanted
from support.messages import assert_message

TOKEN_ID = r"\b[0-9a-f]{8,}\b"


@pytest.fixture
def run(tmp_path):
    return partial(sluice, tmp_path)


@pytest.fixture
def home(tmp_path):
    return Home(root=tmp_path / ".sluice")


@pytest.fixture
def apply(run, tmp_path):
    def apply(**spec):
        (tmp_path / "churn.yaml").write_text(json.dumps(wanted("1", **spec).to_dict()))
        return run("apply", "-f", "churn.yaml")

    return apply


def list_tokens(run):
    return json.loads(run("token", "list", "churn", "-o", "json").stdout)


def test_only_the_token_is_printed_and_its_digest_is_stored_in_the_configured_secret(
    run, home, apply
):
    apply(access={"tokens": {"secretName": "team", "key": "all"}})
    (token,) = run("token", "create", "churn", "shop").stdout.splitlines()
    kept = home.locate_tokens("team", "all").read_text()
    assert hashlib.sha1(token.encode(), usedforsecurity=False).hexdigest() in kept
    assert token[-20:] not in kept
    assert "shop" in run("token", "list", "churn").stdout
    assert complete(home.root.parent, "token revoke churn s") == ["shop"]


def test_a_token_that_protects_nothing_yet_comes_with_a_warning(run, apply):
    assert_message(run("token", "create", "churn", "shop").stderr, "churn", mask=[TOKEN_ID])
    apply()
    assert_message(run("token", "create", "churn", "shop").stderr, "churn", mask=[TOKEN_ID])


def test_one_or_all_tokens_of_a_client_are_revoked_and_other_lines_are_kept(run, home):
    for client in ("shop", "shop", "shop", "crm"):
        run("token", "create", "churn", client)
    file = home.locate_tokens("sluice-tokens", "churn")
    file.write_text(f"{file.read_text()}# für Jo\noops", encoding="utf-16", newline="\r\n")
    first, *rest = list_tokens(run)
    assert run("token", "revoke", "churn", "shop", "--id", "").returncode == 1
    run("token", "revoke", "churn", "shop", "--id", first["id"])
    assert list_tokens(run) == rest
    run("token", "revoke", "churn", "shop")
    assert list_tokens(run) == rest[-1:]
    assert file.read_text().endswith("# für Jo\noops\n")
    assert_line(run("token", "list", "churn").stderr, " 4")
    assert_error(run("token", "revoke", "churn", "shop").stderr, "TokenNotFound")


def test_concurrently_created_tokens_are_all_kept(run, home):
    create = partial(create_token, Target(home=home.root), "churn")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(create, "abcdefgh"))
    assert len(list_tokens(run)) == 8


@pytest.mark.parametrize("names", [("../churn", "shop"), ("churn", "My Shop"), ("churn", "a\n")])
def test_an_invalid_name_creates_no_token(run, names):
    told = run("token", "create", *names)
    assert (told.returncode, told.stdout) == (1, "")
    assert_error(told.stderr, "InvalidName")


def test_beyond_loopback_a_deployment_without_access_is_not_applied(home, apply):
    with hold_lock(home):
        home.endpoint.write_text(json.dumps({"port": 9000, "host": "::"}))
        assert find_router(home.root) == "http://[::1]:9000"
        assert_error(apply().stderr, "AccessUndeclared", "anonymous: true")
        assert not home.deployments()
        assert apply(access={"anonymous": True}).returncode == 0


def test_unusable_signing_keys_are_not_applied(home, apply):
    told = apply(access={"oidc": {"issuer": "a", "audiences": ["b"], "jwks": "{}"}})
    assert_error(told.stderr, "MissingSigningKey", "churn: spec.access.oidc.jwks")
    assert not home.deployments()


def test_a_host_must_be_an_address(run):
    assert_line(run("up", "--host", "my laptop").stderr, "'my laptop'")


def test_a_malformed_token_is_neither_sent_nor_shown(run):
    told = run("ask", "churn", SLUICE_TOKEN="Bearer hush")
    assert_error(told.stderr, "InvalidToken", "SLUICE_TOKEN")
    assert "hush" not in told.stderr


def test_on_a_full_disk_tokens_can_be_revoked_but_not_created(run, home):
    for client in ("shop", "crm"):
        run("token", "create", "churn", client)
    fresh = home.locate_tokens("sluice-tokens", "churn").with_name(f".churn.{os.getpid()}.new")
    fresh.symlink_to("/dev/full")
    assert run("token", "revoke", "churn", "shop").returncode == 0
    fresh.symlink_to("/dev/full")
    refused = run("token", "create", "churn", "web")
    assert (refused.returncode, refused.stdout, "No space" in refused.stderr) == (1, "", True)
    assert [one["client"] for one in list_tokens(run)] == ["crm"]
