"""Verification finds every change to an audit log, in its database and in a downloaded file."""

import json
import shutil
import sqlite3
from contextlib import closing
from dataclasses import dataclass, replace
from hashlib import sha256
from itertools import count
from pathlib import Path

import pytest
from sluice_ledger.audit import AuditKind
from sluice_ledger.audit.checkpoint import Checkpoint, PublicKey, SigningKey, parse_checkpoints
from sluice_ledger.audit.copies import append_checkpoint, read_checkpoints
from sluice_ledger.audit.log_file import export_pages, read_log, write_log
from sluice_ledger.audit.records import AuditRecord, MerkleTree, hash_leaf, hash_record
from sluice_ledger.audit.verify import verify_log
from sluice_ledger.errors import LedgerError
from sluice_ledger.server.config_map import thin_out
from sluice_ledger.sqlite.store import SqliteLedger
from support.ledger.audit import SECRET, build_event

NEW_SECRET = "the-second-secret-" + "0" * 20
CT_LEAVES = ",00,10,2021,3031,40414243,5051525354555657,606162636465666768696a6b6c6d6e6f"
CT_ROOTS = """
e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855
6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d
fac54203e7cc696cf0dfcb42c92a1d9dbaf70ad9e621f4bd8d98662f00e3c125
aeb6bcfe274b70a14fb067a5e5578264db0fa9b51af5e0ba159158f329e06e77
d37ee418976dd95753c1c73862b9398fa2a2cf9b4ff0fdfe8b30cd95209614b7
4e3bbb1f7b478dcfe71fb631631519a3bca12c9aefca1612bfce4c13a86264d4
76e67dadbcdf1e10e1b74ddc608abd2f98dfb16fbce75277b5232a127f2087ef
ddb89be403809e325750d3d263cd78929c2942b7942a34b77e122c9594a74c8c
5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328
"""
"""Source: the test vectors of Certificate Transparency's reference implementation of RFC 6962."""
SWAP = """
UPDATE audit_entry SET sequence = -sequence WHERE sequence IN (5, 6);
UPDATE audit_entry SET sequence = 11 + sequence WHERE sequence < 0
"""
_SECONDS = count(1_800_000_000)


@dataclass
class Log:
    """Ten entries, of which entry 3 is the key, with checkpoints of 4, 7 and 10."""

    path: Path
    ledger: SqliteLedger
    kept: list[Checkpoint]

    def change(self, script: str) -> None:
        with closing(sqlite3.connect(self.path)) as raw:
            raw.executescript(script)

    def rehash(self) -> None:
        """Make the stored hashes agree with the entries again."""
        tree = MerkleTree()
        for record in self.ledger.export_audit().records:
            tree.append(leaf := hash_record(record))
            self.change(f"UPDATE audit_entry SET leaf = '{leaf.hex()}' WHERE id = '{record.id}'")
        self.change(f"UPDATE audit_head SET size = {tree.size}, subtrees = '{tree.dump()}'")

    def roll_back(self, size: int) -> None:
        """Leave what a backup of that size has."""
        for table in ("audit_entry", "audit_body"):
            self.change(f"DELETE FROM {table} WHERE sequence >= {size}")
        self.change(f"DELETE FROM audit_checkpoint WHERE size > {size}")
        self.rehash()

    def download(self) -> Path:
        with (file := self.path.with_suffix(".jsonl")).open("wb") as stream:
            write_log(export_pages(self.ledger), stream)
        return file

    def verify(self, kept=None, keys=()):
        """Verify online and offline, which must agree."""
        kept = self.kept if kept is None else kept
        online = verify_log(export_pages(self.ledger), kept, keys)
        assert verify_log(read_log(self.download()), kept, keys) == online
        return online


def find_first(verdict) -> tuple[str, int] | None:
    return next(((one.kind, one.entry) for one in verdict.problems), None)


@pytest.fixture(scope="module")
def original(tmp_path_factory) -> tuple[Path, list[Checkpoint]]:
    path, kept = tmp_path_factory.mktemp("audit") / "ledger.db", []
    with SqliteLedger(path, lambda: next(_SECONDS)) as ledger:
        for start in (0, 4, 7):
            ledger.append_audit(map(build_event, range(start, start + 3)))
            kept.append(ledger.sign_checkpoint([SECRET]))
    return path, kept


@pytest.fixture
def log(original, tmp_path):
    path = Path(shutil.copy(original[0], tmp_path))
    with SqliteLedger(path, lambda: next(_SECONDS)) as ledger:
        yield Log(path, ledger, list(original[1]))


def test_roots_match_the_published_vectors():
    tree = MerkleTree()
    roots = [tree.compute_root().hex()]
    for leaf in CT_LEAVES.split(","):
        tree = MerkleTree.load(tree.size, tree.dump())
        tree.append(hash_leaf(bytes.fromhex(leaf)))
        roots.append(tree.compute_root().hex())
    assert roots == CT_ROOTS.split()


def test_the_documented_format_gives_the_root_of_each_checkpoint(log):
    def compute_root(leaves):
        if len(leaves) == 1:
            return sha256(b"\0" + leaves[0]).digest()
        left = 1 << (len(leaves) - 1).bit_length() - 1
        return sha256(b"\1" + compute_root(leaves[:left]) + compute_root(leaves[left:])).digest()

    names = "sequence,id,kind,time,arrived,namespace,deployment,digest,writer"
    leaves = []
    for line in map(json.loads, log.download().read_text().splitlines()):
        if "sequence" in line:
            commitment = sha256(f"{line['salt']}\n{line['body']}".encode()).hexdigest()
            fields = [*(line[name] for name in names.split(",")), commitment]
            leaves.append("".join(f"{one}\n" for one in fields).encode())
    assert [compute_root(leaves[: one.size]) for one in log.kept] == [one.root for one in log.kept]


def test_an_unchanged_log_passes_and_names_what_is_not_confirmed(log):
    verdict = log.verify()
    assert (verdict.problems, verdict.warnings) == ((), ())
    assert (verdict.entries, verdict.signed, verdict.confirmed) == (10, 10, 10)
    assert "entries 7 to 9" in log.verify(log.kept[:2]).warnings[0]
    assert "Truncation cannot be detected" in log.verify([]).warnings[0]


@pytest.mark.parametrize("column", AuditRecord._fields[1:])
def test_a_change_to_any_column_names_its_entry(log, column):
    table = "audit_body" if column in {"salt", "body"} else "audit_entry"
    value = f"{column} + 1" if column in {"time", "arrived"} else f"{column} || ' '"
    log.change(f"UPDATE {table} SET {column} = {value} WHERE sequence = 5")
    assert [(one.kind, one.entry) for one in log.verify().problems] == [("Changed", 5)]


@pytest.mark.parametrize(
    ("script", "first"),
    [
        ("DELETE FROM audit_entry WHERE sequence = 0", ("Missing", 0)),
        ("DELETE FROM audit_entry WHERE sequence IN (5, 8)", ("Missing", 5)),
        ("DELETE FROM audit_entry WHERE sequence > 7", ("Truncated", 8)),
        ("DELETE FROM audit_entry", ("Truncated", 0)),
        ("DELETE FROM audit_body WHERE sequence = 5", ("BodyDeleted", 5)),
        ("DELETE FROM audit_body WHERE sequence = 3", ("Changed", 3)),
        (
            SWAP,
            ("Changed", 5),
        ),
        ("UPDATE audit_head SET size = 9", ("Changed", 9)),
        ("UPDATE audit_checkpoint SET note = 'x' WHERE size = 7", ("BadSignature", 4)),
        ("UPDATE audit_checkpoint SET note = replace(note, '2027-', '2026-')", ("BadSignature", 0)),
    ],
)
def test_a_change_to_the_tables_is_found_without_a_kept_checkpoint(log, script, first):
    log.change(script)
    assert find_first(log.verify()) == find_first(log.verify([])) == first


def test_a_recorded_redaction_covers_only_its_own_entries(log):
    log.ledger.redact_audit([1], actor="", reason="Names a customer")
    assert log.verify().problems == ()
    log.change("DELETE FROM audit_body WHERE sequence = 2")
    assert find_first(log.verify()) == ("BodyDeleted", 2)


def test_a_change_with_new_hashes_is_located_between_two_checkpoints(log):
    log.change("UPDATE audit_entry SET digest = 'sha256:b' WHERE sequence = 5")
    log.rehash()
    assert "entries 4 to 6" in log.verify([]).problems[0].message
    log.change("DELETE FROM audit_checkpoint")
    log.kept.append(log.ledger.sign_checkpoint([SECRET]))
    (problem,) = log.verify().problems
    assert (problem.kind, problem.entry) == ("Rewritten", 4)
    assert "entries 4 to 6" in problem.message


@pytest.mark.parametrize("size", [0, 3, 7, 9])
def test_a_clean_truncation_is_found_only_with_a_kept_checkpoint(log, size):
    log.roll_back(size)
    assert find_first(log.verify(log.kept[-1:])) == ("Truncated", size)
    assert log.verify([]).problems == ()


def test_a_log_that_was_started_again_does_not_match_the_kept_checkpoints(log):
    log.roll_back(0)
    log.ledger.append_audit(map(build_event, range(12)))
    log.ledger.sign_checkpoint([SECRET])
    assert find_first(log.verify()) == ("Replaced", 0)


@pytest.mark.parametrize("later", [0, 10])
def test_entries_that_a_restore_discarded_are_reported_as_lost(log, later):
    log.roll_back(5)
    log.ledger.append_audit([build_event(20, kind=AuditKind.RESTORE)])
    log.ledger.append_audit(map(build_event, range(30, 30 + later)))
    log.kept.append(log.ledger.sign_checkpoint([SECRET]))
    (problem,) = log.verify().problems
    assert (problem.kind, problem.entry) == ("Lost", 4)
    assert problem.message.startswith("At least 5 entries were lost")
    assert "confirms entry 4." in problem.message
    assert log.verify(log.kept[-1:]).problems == ()


def test_an_earlier_restore_does_not_explain_a_later_truncation(log):
    log.ledger.append_audit([build_event(20, kind=AuditKind.RESTORE), build_event(21)])
    log.kept.append(log.ledger.sign_checkpoint([SECRET]))
    log.roll_back(11)
    assert find_first(log.verify()) == ("Truncated", 11)


def test_each_removed_moved_or_damaged_line_of_a_file_is_found(log):
    file = log.download()
    lines = file.read_bytes().splitlines(keepends=True)
    for place in range(4, 14):
        before, line, after = lines[:place], lines[place], lines[place + 1 :]
        changed = [
            before,
            before + after,
            [*before, line[:40]],
            [*before, line, line, *after],
            [*before, line.replace(b'"body":"', b'"body":" '), *after],
            [*before, after[0], line, *after[1:]],
        ]
        for number, content in enumerate(changed):
            file.write_bytes(b"".join(content))
            problems = verify_log(read_log(file), log.kept[-1:]).problems
            assert min(one.entry for one in problems) == place - 4, (place, number)


def test_a_rotated_key_stays_trusted_and_the_old_one_cannot_return(log):
    first = PublicKey.parse(log.verify().key)
    log.kept.append(log.ledger.sign_checkpoint([NEW_SECRET, SECRET]))
    verdict = log.verify(keys=[first])
    assert (verdict.problems, verdict.warnings, verdict.signed) == ((), (), 11)
    assert log.ledger.sign_checkpoint([NEW_SECRET]) == log.kept[-1]
    with pytest.raises(LedgerError, match="was replaced"):
        log.ledger.sign_checkpoint([SECRET, NEW_SECRET])


def test_a_lost_key_is_reported_and_its_successor_is_not_trusted(log):
    first = PublicKey.parse(log.verify().key)
    log.kept.append(log.ledger.sign_checkpoint([NEW_SECRET]))
    verdict = log.verify()
    assert verdict.problems == ()
    assert "without the previous key's endorsement" in verdict.warnings[0]
    assert find_first(log.verify(keys=[first])) == ("UntrustedKey", 10)
    assert log.verify(keys=[PublicKey.parse(verdict.key)]).problems == ()


def test_a_log_that_only_names_a_trusted_key_is_not_trusted(log):
    key = PublicKey.parse(log.verify().key)
    log.change("DELETE FROM audit_checkpoint")
    assert find_first(log.verify([], [key])) == ("UntrustedKey", 3)


def test_a_changed_copy_of_a_checkpoint_is_not_blamed_on_the_log(log):
    last = log.kept[-1]
    foreign = SigningKey(last.origin, NEW_SECRET).sign_checkpoint(last)
    for changed in (replace(last, size=11), replace(last, root=bytes(32)), foreign):
        assert find_first(log.verify([changed])) == ("BadSignature", 0)


def test_a_file_keeps_each_checkpoint_once_and_other_files_are_refused(log, tmp_path):
    file = tmp_path / "checkpoints"
    for checkpoint in (*log.kept, log.kept[-1]):
        append_checkpoint(file, checkpoint)
    assert read_checkpoints(file) == log.kept
    assert parse_checkpoints(file.read_text().replace("\n", "\r\n").strip(), "") == log.kept
    with pytest.raises(LedgerError, match="copy:8: not a signed checkpoint"):
        parse_checkpoints(file.read_text().replace("\n7\n", "\nseven\n"), "copy")
    with pytest.raises(LedgerError, match="other content"):
        append_checkpoint(log.download(), log.kept[0])


def test_thinning_out_drops_only_checkpoints_that_a_later_one_implies(log):
    assert thin_out(log.kept, log.ledger) == log.kept[::2]
    log.roll_back(5)
    assert thin_out(log.kept, log.ledger) == log.kept
