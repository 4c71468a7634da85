import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from sluice_ledger.server.auth import Scope, TokensError, TokenStore, generate_token, token_digest
from support.messages import raises


def write(path: Path, *entries: dict[str, object]) -> Path:
    """Replace the file with a new one, as Kubernetes and editors do."""
    new = path.with_suffix(".new")
    new.write_text(json.dumps({"tokens": entries}))
    new.rename(path)
    return path


def entry(token: str, *scopes: str, name: str = "serving") -> dict[str, object]:
    return {"name": name, "sha256": token_digest(token), "scopes": scopes}


@pytest.fixture
def path(tmp_path: Path) -> Path:
    return tmp_path / "tokens.json"


def test_a_token_is_identified_by_its_digest(path):
    tokens = TokenStore(write(path, entry("a", "write"), entry("b", "read", "label", name="b")))
    found = tokens.find_entry("b")
    assert found is not None
    assert (found.name, found.scopes) == ("b", (Scope.READ, Scope.LABEL))
    assert tokens.find_entry("c") is None
    assert tokens.find_entry(token_digest("a")) is None


def test_tokens_change_without_a_restart(path):
    tokens = TokenStore(write(path, entry("old", "write")))
    write(path, entry("new", "write"))
    assert tokens.find_entry("old") is None
    assert tokens.find_entry("new") is not None


@pytest.mark.parametrize(
    ("content", "why"),
    [
        ("", "Invalid JSON"),
        ("[]", "object"),
        ('{"tokens": [{"name": "a", "sha256": "abc", "scopes": ["write"]}]}', "tokens.0.sha256"),
        (json.dumps({"tokens": [entry("a", "admin")]}), "tokens.0.scopes.0"),
        (json.dumps({"tokens": [entry("a")]}), "tokens.0.scopes"),
    ],
)
def test_an_invalid_file_is_reported_with_the_field(path, content, why):
    path.write_text(content)
    with raises(TokensError, "InvalidTokenFile", why) as error:
        TokenStore(path)
    assert str(path) in str(error.value)


def test_a_file_that_is_missing_is_named(path):
    with raises(TokensError, "TokenFileUnreadable", "tokens.json", "No such file"):
        TokenStore(path)


def test_a_corrupted_token_file_grants_no_access(path):
    tokens = TokenStore(write(path, entry("a", "write")))
    path.write_text("{")
    with pytest.raises(TokensError):
        tokens.find_entry("a")


def test_tokens_are_unique():
    assert len({generate_token() for _ in range(100)}) == 100


def run(*arguments: str, **variables: str) -> "subprocess.CompletedProcess[str]":
    clean = {k: v for k, v in os.environ.items() if not k.startswith("SLUICE_")}
    command = [sys.executable, "-m", "sluice_ledger.server", *arguments]
    return subprocess.run(
        command, capture_output=True, text=True, check=False, env=clean | variables
    )


@pytest.mark.slow
def test_the_command_prints_a_token_and_its_entry(path):
    token, line = run("token", "auditor", "audit").stdout.splitlines()
    found = TokenStore(write(path, json.loads(line))).find_entry(token)
    assert found is not None
    assert (found.name, found.scopes) == ("auditor", (Scope.AUDIT,))


@pytest.mark.slow
def test_a_service_with_invalid_settings_reports_them_and_exits(path):
    done = run(SLUICE_LEDGER_DATABASE="mysql://x", SLUICE_LEDGER_TOKENS_FILE=str(path))
    assert done.returncode == 1
    assert "postgresql+psycopg://USER" in done.stderr
    assert "Traceback" not in done.stderr


def test_a_file_that_predates_the_audit_log_lets_the_operator_and_training_write_it(path):
    scopes = (["read"], ["review"], ["read", "monitor"], ["review", "label"], ["write"], ["audit"])
    entries = [
        {"name": "one", "sha256": token_digest(str(number)), "scopes": one}
        for number, one in enumerate(scopes)
    ]

    def list_added(count: int) -> list[tuple[Scope, ...]]:
        store = TokenStore(write(path, *entries[:count]))
        return [store.find_entry(str(n)).scopes[len(scopes[n]) :] for n in range(count)]

    assert list_added(5) == [(Scope.OPERATE,), (Scope.RECORD,), (), (), ()]
    assert not any(list_added(6))


def test_a_token_that_erases_cannot_be_limited_to_namespaces(path):
    limited = {"name": "one", "sha256": "0" * 64, "scopes": ["erase"], "namespaces": ["shop"]}
    with pytest.raises(TokensError, match="covers all namespaces"):
        TokenStore(write(path, limited))
