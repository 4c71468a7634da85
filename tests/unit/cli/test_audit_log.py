"""`sluice audit verify` and its companions in local mode, and the same in Python."""

import json
import shutil
import stat
from pathlib import Path

import pytest
from sluice import Client, InvalidInputError
from sluice.services.audit_log.checkpoints import sign_regularly
from sluice_ledger.sqlite.store import SqliteLedger
from support.cli.command_line import sluice
from support.cli.printed import assert_code
from support.ledger.audit import build_event
from support.messages import assert_message

VOLATILE = (r"sluice-audit/\S+", r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d")


def append(folder: Path, *numbers: int) -> None:
    with SqliteLedger(folder / ".sluice" / "ledger.db") as ledger:
        ledger.append_audit(map(build_event, numbers))


@pytest.fixture
def audit(tmp_path):
    append(tmp_path, 0, 1, 2)
    return lambda *words, **variables: sluice(tmp_path, "audit", *words, **variables)


def test_the_output_states_what_cannot_be_detected(audit):
    unsigned = audit("verify")
    assert unsigned.returncode == 0
    assert_message(unsigned.stdout, "Truncation cannot be detected")
    assert audit("checkpoint").returncode == 0
    assert_message(audit("verify").stdout, "state directory", mask=VOLATILE)


def test_a_downloaded_log_verifies_without_the_installation(audit, tmp_path):
    made = audit("checkpoint")
    (tmp_path / "kept").write_text(made.stdout)
    assert audit("redact", "1", "--reason", "Names a customer").stdout == "Redacted 1 entry\n"
    assert audit("download", "log.jsonl").stdout == "Wrote 5 entries to log.jsonl\n"
    assert_code(audit("download", "log.jsonl").stderr, "FileExists")
    shutil.rmtree(tmp_path / ".sluice")
    offline = ("verify", "-f", "log.jsonl", "--checkpoint", "kept", "-o", "json")
    found = json.loads(audit(*offline, "--key", made.stderr.split()[-1]).stdout)
    assert [found[key] for key in ("passed", "confirmed", "redacted")] == [True, 4, 1]
    log = tmp_path / "log.jsonl"
    log.write_text(log.read_text().replace("Approve", "Reject", 1))
    failed = audit(*offline)
    assert (failed.returncode, json.loads(failed.stdout)["problems"][0]["entry"]) == (1, 0)


def test_a_redaction_leaves_no_bytes_in_the_files_of_an_open_ledger(audit, tmp_path):
    home = tmp_path / ".sluice"
    with SqliteLedger(home / "ledger.db") as ledger:
        ledger.append_audit([build_event(3, data={"reason": "Fails for customer-1842"})])
        assert audit("redact", "3", "--reason", "Names a customer").returncode == 0
        assert not any(b"customer-1842" in one.read_bytes() for one in home.glob("ledger.db*"))


def test_a_restored_state_directory_is_reported_with_a_copy_from_elsewhere(audit, tmp_path):
    home, copy = tmp_path / ".sluice", {"SLUICE_AUDIT_CHECKPOINTS": "elsewhere"}
    audit("checkpoint", **copy)
    shutil.copytree(home, tmp_path / "backup")
    append(tmp_path, 3, 4, 5)
    audit("checkpoint", **copy)
    shutil.rmtree(home)
    (tmp_path / "backup").rename(home)
    assert "Truncated" in audit("verify", **copy).stdout
    audit("record-restore", "--reason", "Disk failure")
    done = audit("verify", **copy)
    assert done.returncode == 1
    assert_message(done.stdout, "At least 3 entries were lost", mask=VOLATILE)


@pytest.mark.parametrize(
    ("words", "code"),
    [
        (("verify", "--checkpoint", "absent"), "InvalidCheckpoint"),
        (("verify", "--checkpoint", "empty"), "InvalidCheckpoint"),
        (("verify", "--key", "abc"), "InvalidAuditKey"),
        (("verify", "-f", "empty"), "InvalidAuditLogFile"),
        (("verify", "--home", "absent"), "LedgerNotFound"),
        (("checkpoint", "--to", "absent/file"), "CheckpointNotCopied"),
        (("checkpoint", "--ledger", "sqlite:///.sluice/ledger.db"), "AuditKeyMissing"),
        (("download", "absent/file"), "InvalidAuditLogFile"),
        (("redact", "7", "--reason", "A name"), "InvalidRedaction"),
        (("record-restore", "--reason", " "), "InvalidAuditEvent"),
    ],
)
def test_bad_input_is_not_reported_as_a_verdict(audit, tmp_path, words, code):
    (tmp_path / "empty").touch()
    done = audit(*words)
    assert (done.returncode, done.stdout) == (1, "")
    assert_code(done.stderr, code)


def test_a_running_installation_signs_with_a_private_key_file(audit, tmp_path):
    home = tmp_path / ".sluice"
    with sign_regularly(home):
        append(tmp_path, 3)
    assert Client(home=home).verify_audit_log().confirmed == 5
    assert stat.S_IMODE((home / "audit" / "key").stat().st_mode) == 0o600
    (home / "audit" / "key").write_text("short")
    assert_code(audit("checkpoint").stderr, "AuditKeyUnusable")


@pytest.mark.usefixtures("audit")
def test_python_has_the_same_operations(tmp_path):
    client, kept, log = Client(home=tmp_path / ".sluice"), tmp_path / "kept", tmp_path / "log"
    assert client.redact_audit_log([0], reason="Names a customer") == 1
    client.record_restore(reason="A drill")
    assert client.checkpoint_audit_log(kept) == kept.read_text()
    assert client.download_audit_log(log) == 6
    result = client.verify_audit_log(log, checkpoint=kept)
    assert (result.passed, result.confirmed, result.redacted) == (True, 6, 1)
    with pytest.raises(InvalidInputError, match="not a signed checkpoint"):
        client.verify_audit_log(checkpoint=log)
