"""What attestations prove about a package, and why invalid ones are refused."""

import base64
import hashlib
import json
from datetime import timedelta

import pytest
from sluice_core.api.attestation import AttestationSpec, AttestationType
from sluice_core.governance import PackageEvidence, StageResult
from sluice_core.governance.evidence import verify_attestations
from sluice_core.signing.keys import PrivateKey
from sluice_core.signing.package import sign_files
from sluice_core.signing.stage import VALIDITY
from sluice_package.manifest import manifest_of
from support.messages import assert_message
from support.signing import KEY_ID, NOW, attest_stage, trust

KEY, OTHER = PrivateKey.generate(), PrivateKey.generate()
FILES = {"model.pkl": "a" * 64}
DIGEST, ELSE = manifest_of(FILES).digest, f"sha256:{'b' * 64}"
RULE = {"rule": "roc_auc >= 0.6", "passed": True}
STAGING = trust(KEY, "staging-2026", "staging")
SIGNATURE = AttestationSpec(
    digest=DIGEST, type=AttestationType.SIGNATURE, content=sign_files("package", FILES, KEY)
)


def attest_metrics(metrics, more=()):
    text = json.dumps(metrics)
    files = {"sluice/metrics.json": hashlib.sha256(text.encode()).hexdigest()}
    manifest = manifest_of(files | dict.fromkeys(more, "c" * 64))
    content = {"manifest.json": manifest.model_dump_json(), "sluice/metrics.json": text}
    return AttestationSpec(
        digest=manifest.digest, type=AttestationType.PACKAGE, content=json.dumps(content)
    )


def verify(attestation, *keys, now=NOW, **options):
    return verify_attestations([attestation], attestation.digest, keys, now, **options)


def assert_refused(evidence, *names):
    (problem,) = evidence.problems
    assert evidence == PackageEvidence(problems=(problem,))
    assert_message(problem, *names, mask=[KEY_ID])


@pytest.mark.parametrize(
    ("accepted", "rules", "state", "expected"),
    [
        (True, [RULE], "passed", (True, True)),
        (True, [RULE], None, (True, None)),
        (True, [RULE], "warning", (True, None)),
        (True, [], None, (None, None)),
        (False, [], None, (False, None)),
        (False, [RULE], "failed", (False, False)),
        (True, [RULE | {"passed": False}], None, (False, None)),
    ],
)
def test_only_checks_that_ran_and_passed_count(accepted, rules, state, expected):
    checks = [{"name": "fairness", "state": state, "reason": "few rows"}] if state else []
    found = verify(attest_metrics({"accepted": accepted, "acceptance": rules, "checks": checks}))
    assert (found.acceptance, found.fairness) == expected


def test_an_imported_package_has_passed_no_check():
    imported = attest_metrics({"accepted": True, "acceptance": [RULE]}, ["sluice/import.json"])
    assert_refused(verify(imported), "imported")


def test_edited_metrics_are_refused_and_do_not_hide_the_real_ones():
    real = attest_metrics({"accepted": False, "acceptance": [RULE]})
    edited = real.model_copy(update={"content": real.content.replace("false", "true")})
    assert_refused(verify(edited), "sluice/metrics.json")
    assert verify_attestations([edited, real], real.digest, (), NOW).acceptance is False


def test_the_files_of_another_package_are_refused():
    good = attest_metrics({"accepted": True, "acceptance": [RULE]})
    assert_refused(verify(good.model_copy(update={"digest": ELSE})), "manifest.json")


@pytest.mark.parametrize("kind", AttestationType)
def test_malformed_content_is_a_problem_and_not_an_error(kind):
    envelope = {"payloadType": "application/vnd.in-toto+json", "payload": "e30=", "signatures": []}
    for content in ("{", "[]", "null", "{}", "[" * 5000, json.dumps(envelope)):
        found = verify(AttestationSpec(digest=DIGEST, type=kind, content=content), STAGING)
        assert found == PackageEvidence(problems=found.problems)
        assert len(found.problems) == 1


def test_attestations_of_other_digests_are_ignored():
    assert verify_attestations([SIGNATURE], ELSE, [trust(KEY)], NOW) == PackageEvidence()


def test_a_signature_counts_while_its_key_is_listed_beside_a_new_one():
    keys = trust(OTHER, "new"), trust(KEY, "old", not_after=NOW)
    assert verify(SIGNATURE, *keys) == PackageEvidence(signed_by=("old",))
    assert_refused(verify(SIGNATURE, *keys, now=NOW + timedelta(seconds=1)), "old", "2026-06-01")


def test_a_signature_by_a_key_that_was_removed_is_refused():
    assert_refused(verify(SIGNATURE, trust(OTHER, "new")), "new", KEY.public.id[:16])


def test_a_stage_key_does_not_sign_packages():
    assert verify(SIGNATURE, STAGING).signed_by == ()


def test_the_signature_of_another_package_is_refused():
    assert_refused(verify(SIGNATURE.model_copy(update={"digest": ELSE}), trust(KEY)), ELSE[:19])


def test_an_unreadable_key_is_reported_and_the_others_still_count():
    broken = trust(OTHER, "broken").model_copy(update={"public_key": "ssh-rsa AAAA"})
    found = verify(SIGNATURE, broken, trust(KEY))
    assert found.signed_by == ("ci",)
    assert_message(found.problems[0], "broken")


def test_a_statement_proves_its_stage_and_soak_time():
    assert verify(attest_stage(DIGEST, KEY), STAGING).stages == (
        StageResult(name="staging", soak=timedelta(days=2), key="staging-2026"),
    )


def test_a_statement_for_another_digest_is_refused():
    moved = attest_stage(ELSE, KEY).model_copy(update={"digest": DIGEST})
    assert_refused(verify(moved, STAGING), ELSE[:19], DIGEST[:19])


def test_a_statement_by_another_key_is_refused():
    assert_refused(verify(attest_stage(DIGEST, OTHER), STAGING, trust(OTHER)), "staging-2026")


def test_a_key_signs_only_for_its_own_stage():
    assert_refused(verify(attest_stage(DIGEST, KEY), trust(KEY, "dev", "dev")), "staging")


def test_an_edited_statement_is_refused():
    real = attest_stage(DIGEST, KEY, soak_seconds=60)
    envelope = json.loads(real.content)
    payload = base64.b64decode(envelope["payload"]).replace(b":60,", b":600000,")
    envelope["payload"] = base64.b64encode(payload).decode()
    assert_refused(verify(real.model_copy(update={"content": json.dumps(envelope)}), STAGING))


def test_an_expired_statement_is_refused():
    late = NOW + VALIDITY + timedelta(seconds=1)
    assert_refused(verify(attest_stage(DIGEST, KEY), STAGING, now=late), "sluice stage promote")


@pytest.mark.parametrize("result", ["Skipped", "Unproven", "RolledBack"])
def test_a_later_failure_overrides_an_earlier_pass(result):
    later = attest_stage(DIGEST, KEY, result=result, cause=result, signed_at=NOW + timedelta(1))
    found = verify_attestations([later, attest_stage(DIGEST, KEY)], DIGEST, [STAGING], NOW)
    assert_refused(found, result)


def test_a_forged_failure_does_not_override_a_pass():
    forged = attest_stage(DIGEST, OTHER, result="RolledBack", signed_at=NOW + timedelta(1))
    assert verify_attestations([attest_stage(DIGEST, KEY), forged], DIGEST, [STAGING], NOW).stages


def test_a_first_model_qualifies_only_as_a_first_model():
    first = attest_stage(DIGEST, KEY, result="FirstModel")
    assert verify(first, STAGING).stages
    assert_refused(verify(first, STAGING, replaces=True), "team/churn")
