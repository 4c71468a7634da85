"""Keys, signed packages, bills of materials, and promotion from one installation to the next."""

import json
import shutil
import stat
import subprocess
from dataclasses import asdict, replace
from datetime import UTC, datetime, timedelta
from types import SimpleNamespace

import pytest
import yaml
from click.testing import CliRunner
from sluice import Client, SluiceError, create_key
from sluice_components.errors import SecretError
from sluice_components.privacy.catalog import list_indexes, store_index
from sluice_components.register.stage import RegistryLocation, register, register_plain
from sluice_components.registry import connect
from sluice_core.api.governance import TrustedKey
from sluice_core.api.load import load_documents
from sluice_core.phase import Phase
from sluice_core.signing.keys import PrivateKey
from sluice_core.types import ActionVerb
from sluice_kube.resources import MODEL_APPROVAL, MODEL_ATTESTATION
from sluice_ledger.audit import AuditKind
from sluice_operator.local_mode.home import Home
from sluice_operator.simulation.behaviour import Traffic
from sluice_operator.simulation.world import World
from sluice_package.package import ModelPackage
from support.cli.command_line import sluice
from support.cli.printed import assert_code
from support.data.people import build_index
from support.local.audited import AuditedLaptop
from support.local.simulated import HEALTHY, NAME, uri
from support.messages import assert_message, raises
from support.models.package_making import trip_package
from support.rollout.clearance import VALIDATOR, approval_body
from support.servers.object_store import object_store
from support.signing import KEY_ID, Stage

pytestmark = pytest.mark.integration

MODEL = uri("1")
TRAINER = "Trainer@example.com"
WORKSPACE = "build/sluice"
VOLATILE = (KEY_ID, r"sha256:[0-9a-f]+", r"for \d\w*")


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """A folder with two keys, a package, and a registry in which training has signed it."""
    folder = tmp_path_factory.mktemp("site")
    digest = trip_package(folder)
    keys = {name: create_key(folder / f"{name}.key", name=name) for name in ("ci", "other")}
    workspace = folder / WORKSPACE
    place = RegistryLocation(
        tracking_uri=f"sqlite:///{workspace / 'mlflow.db'}",
        name=NAME,
        alias="challenger",
        trainer=TRAINER,
        artifacts=str(workspace / "artifacts"),
    )
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("SLUICE_SIGNING_KEY", (folder / "ci.key").read_text())
        register(folder / "package", place)
    return SimpleNamespace(folder=folder, digest=digest, keys=keys, place=place)


@pytest.fixture
def package(site, tmp_path):
    return shutil.copytree(site.folder / "package", tmp_path / "package")


def run_json(folder, *words, **variables):
    done = sluice(folder, *words, "-o", "json", **variables)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def assert_refused(done, code, *names):
    assert (done.returncode, done.stderr.strip().rpartition(" ")[2]) == (1, f"[{code}]")
    assert_message(done.stderr.strip().splitlines()[-1], *names, mask=VOLATILE)


def model_signing(*words):
    from model_signing._cli import main  # noqa: PLC0415 - slow to import

    return CliRunner().invoke(main, [str(word) for word in words])


def test_the_register_step_reports_the_key_that_signed(site, monkeypatch):
    arguments = str(site.folder / "package"), asdict(site.place), ""
    assert "signed_by" not in register_plain(*arguments)
    monkeypatch.setenv("SLUICE_SIGNING_KEY", str(site.folder / "ci.key"))
    assert (
        register_plain(*arguments)["signed_by"] == PrivateKey.read(site.folder / "ci.key").public.id
    )


def test_a_new_key_is_private_and_prints_as_a_policy_entry(tmp_path):
    made = sluice(tmp_path, "key", "create", "Stage 2026.key", "--stage", "staging")
    entry = TrustedKey.model_validate(*yaml.safe_load(made.stdout))
    assert (entry.use, entry.stage) == ("Stage", "staging")
    assert entry.public_key == (tmp_path / "Stage 2026.key.pub").read_text()
    assert stat.S_IMODE((tmp_path / "Stage 2026.key").stat().st_mode) == 0o600
    for file in ("Stage 2026.key", "Stage 2026.key.pub"):
        assert sluice(tmp_path, "key", "show", file, "--stage", "staging").stdout == made.stdout
    assert_refused(sluice(tmp_path, "key", "create", "Stage 2026.key"), "KeyExists")
    assert_refused(sluice(tmp_path, "key", "create", "k", "--stage", "A"), "InvalidOptions")
    assert not (tmp_path / "k").exists()


def test_a_new_key_that_git_would_commit_is_reported(tmp_path):
    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    (tmp_path / ".gitignore").write_text("ignored.key\n")
    assert "Git does not ignore" in sluice(tmp_path, "key", "create", "keys/ci.key").stderr
    assert "Git" not in sluice(tmp_path, "key", "create", "ignored.key").stderr


def test_training_signs_the_version_beside_its_package(site):
    assert run_json(site.folder, "package", "verify", MODEL, "--key", "ci.key.pub") == {
        "digest": site.digest,
        "difference": None,
    }
    other = sluice(site.folder, "package", "verify", MODEL, "--key", "other.key.pub")
    assert other.returncode == 1
    assert_message(other.stdout, "other.key.pub")


def test_training_with_an_unusable_key_fails_without_showing_it(site, monkeypatch):
    body = "".join((site.folder / "ci.key").read_text().splitlines()[1:-1])
    monkeypatch.setenv("SLUICE_SIGNING_KEY", body)
    with raises(SecretError, "InvalidPrivateKey", "SLUICE_SIGNING_KEY"):
        register(site.folder / "package", site.place)


def test_model_signing_accepts_our_signature_after_a_server_changed_its_settings(site, package):
    signed = run_json(site.folder, "package", "sign", package, SLUICE_SIGNING_KEY="ci.key")
    verify = "verify", "key", package, "--signature", signed["location"], "--public_key"
    (package / "model-settings.json").write_text("{}")
    assert model_signing(*verify, site.folder / "ci.key.pub").exit_code == 0
    assert model_signing(*verify, site.folder / "other.key.pub").exit_code == 1
    (package / "model.pkl").write_bytes(b"changed")
    assert "model.pkl" in model_signing(*verify, site.folder / "ci.key.pub").output
    changed = sluice(site.folder, "package", "sign", package, "--key", "ci.key")
    assert "[ContentMismatch]" in changed.stderr


def test_we_accept_the_signature_of_model_signing(site, package, tmp_path):
    theirs, key = tmp_path / "model.sig", site.folder / "ci.key"
    sign = "sign", "key", package, "--private_key", key, "--signature", theirs
    assert model_signing(*sign).exit_code == 0
    client = Client(workspace=site.folder / WORKSPACE)
    assert not client.verify_package(package, key=key)
    assert client.sign_package(package, signature=theirs).digest == site.digest
    assert client.verify_package(package, key=key)

    (package / "extra.txt").write_text("another package")
    assert model_signing(*sign).exit_code == 0
    attach = sluice(site.folder, "package", "sign", MODEL, "--signature", theirs)
    assert_refused(attach, "SignedDigestMismatch")


def test_signatures_are_stored_beside_a_package_in_a_bucket(site, tmp_path):
    with object_store(tmp_path) as store:
        shutil.copytree(site.folder / "package", store.root / "models/package")
        model, variables = "s3://models/package", store.environment
        attest = "stage", "attest", model, "--home", tmp_path / "home"
        assert len(run_json(site.folder, *attest, **variables)["attestations"]) == 1
        for key in ("ci.key", "other.key"):
            signed = run_json(site.folder, "package", "sign", model, "--key", key, **variables)
        assert signed["location"] == f"{model}.signatures/{site.keys['other'].id}.sig"
        assert len(run_json(site.folder, *attest, **variables)["attestations"]) == 3


def test_signing_without_a_key_names_the_remedy(site):
    assert_refused(sluice(site.folder, "package", "sign", MODEL), "MissingSigningKey", "--key")


def test_the_bill_of_materials_is_valid_cyclonedx(site):
    from cyclonedx.schema import SchemaVersion  # noqa: PLC0415 - slow to import
    from cyclonedx.validation.json import JsonStrictValidator  # noqa: PLC0415 - slow to import

    bom = run_json(site.folder, "package", "bom", MODEL)
    assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(json.dumps(bom)) is None
    assert bom == Client().bill_of_materials(site.folder / "package")
    lineage = json.loads((site.folder / "package/sluice/lineage.json").read_text())
    parts = {one["name"]: one for one in bom["components"]}
    assert f"sha256:{parts['training']['hashes'][0]['content']}" == lineage["data"]["training"]
    assert parts["scikit-learn"]["purl"].startswith("pkg:pypi/scikit-learn@1.")
    model = bom["metadata"]["component"]
    assert model["version"] == site.digest
    metrics = model["modelCard"]["quantitativeAnalysis"]["performanceMetrics"]
    assert "roc_auc" in {one["type"] for one in metrics}


class AuditedStage(Stage, AuditedLaptop):
    """A stage whose operator writes the audit log."""


def open_stage(folder, kind=Stage):
    """Return an installation whose clock starts now, because commands use the real one."""
    world = World(traffic=Traffic(per_second=100), now=datetime.now(UTC))
    return kind(home=Home(root=folder), world=world)


@pytest.fixture
def staging(site, tmp_path):
    """A stage in which the package has replaced another model."""
    stage = open_stage(tmp_path / "staging").govern(stage="staging")
    stage.entry = create_key(stage.home.stage_key, name="staging", stage="staging").entry
    return stage.deploy("0").finish().deploy("1", digest=site.digest).finish()


@pytest.fixture
def production(site, staging, tmp_path):
    """An installation that serves another model, and requires a signature and a soak time."""
    stage = open_stage(tmp_path / "production").deploy("0", noDataLimit="7m").finish()
    needs = {"owner": False, "acceptance": True, "signature": True, "stage": {"minSoak": "1h"}}
    return stage.govern(classes={"low": needs}, keys=[site.keys["ci"].entry, staging.entry])


def promote(site, staging, *words):
    return sluice(site.folder, "stage", "promote", NAME, "--home", staging.home.root, *words)


def soak(stage):
    stage.pass_time(timedelta(hours=2))
    return stage.run(3)


def test_production_rolls_out_a_model_only_after_it_is_promoted(site, staging, production):
    assert production.deploy("1", digest=site.digest, noDataLimit="7m").run(3).status.attempt == 1
    to = "--to-home", production.home.root, "--to-workspace", production.home.root / "models"
    assert_refused(promote(site, staging, *to), "SoakTooShort", "1h")
    assert not production.home.objects.list(MODEL_ATTESTATION)

    production.deploy("0", noDataLimit="7m")
    done = promote(site, soak(staging), *to, "-o", "json")
    assert json.loads(done.stdout)["statement"]["verifiedBy"] == "staging"
    assert production.run(1).finish().status.stable.digest == site.digest
    assert production.home.wanted(NAME).spec.no_data_limit == timedelta(minutes=7)
    copy = Client(workspace=production.home.root / "models")
    assert copy.verify_package(MODEL, key=site.folder / "ci.key.pub")

    staging.act(ActionVerb.UNDO)
    assert_refused(promote(site, staging, *to), "StageNotPassed")
    withdrawn = Client(home=staging.finish(Phase.ROLLED_BACK).home.root)
    assert_refused(promote(site, staging, *to, "--digest", site.digest), "DigestMismatch")
    assert withdrawn.export_stage(NAME, digest=site.digest).result == "RolledBack"


def test_the_yaml_for_gitops_is_all_that_production_needs(site, staging, production, tmp_path):
    file = tmp_path / "churn.yaml"
    source = Client(home=soak(staging).home.root, workspace=site.folder / WORKSPACE)
    done = source.promote_stage(NAME, to_file=file)
    assert load_documents(file).deployments[0].spec.model.digest == done.statement.digest
    written = file.read_text()
    assert promote(site, staging, "--to-file", file).returncode == 0
    assert file.read_text() == written

    production.world.behaviours[MODEL] = HEALTHY
    assert sluice(tmp_path, "apply", "-f", file, "--home", production.home.root).returncode == 0
    assert production.run(1).finish().status.stable.digest == site.digest

    file.write_text(f"{written}---\n{yaml.safe_dump(production.home.wanted(NAME).to_dict())}")
    assert_refused(promote(site, staging, "--to-file", file), "MultipleDocuments")


def test_a_statement_is_verified_offline_or_refused_with_its_cause(site, staging, production):
    file = staging.home.root / "statement.json"
    export = "stage", "export", NAME, "--to", file, "--home", soak(staging).home.root
    assert run_json(site.folder, *export)["result"] == "Passed"
    verify, key = ("stage", "verify", file), staging.home.stage_key
    shown = sluice(site.folder, *verify, "--home", production.home.root).stdout
    assert_message(shown, site.digest, mask=[*VOLATILE, r"soak: \w+", r"\d{4}-\d\d-\d\d"])
    refusals = {
        "SignedDigestMismatch": ("--key", key, "--digest", f"sha256:{'0' * 64}"),
        "UnknownKey": ("--key", "ci.key.pub"),
        "WrongStage": ("--key", key, "--stage", "test"),
        "SoakTooShort": ("--key", key, "--min-soak", "24h"),
        "InvalidDuration": ("--key", key, "--min-soak", "1 day"),
        "MissingArgument": (),
    }
    for code, options in refusals.items():
        assert_refused(sluice(site.folder, *verify, *options), code)
    with raises(SluiceError, "MalformedAttestation"):
        Client().verify_stage(site.folder / "ci.key.pub", key=key)


def test_export_explains_why_there_is_no_statement(site, tmp_path):
    stage = open_stage(tmp_path).govern().deploy("0").finish()
    export = "stage", "export", NAME, "--home", tmp_path
    assert_refused(sluice(tmp_path, *export), "NotAStage", "spec.stage")
    stage.govern(stage="staging").run(3)
    assert_refused(sluice(tmp_path, *export), "StageKeyMissing", "sluice key create")
    stage.install_key()
    stage.deploy("1", rollback={"bake": "1h"}).finish(Phase.BAKING)
    assert_refused(sluice(tmp_path, *export), "StatementNotFound", "bake")


def test_a_skipped_rollout_is_not_promoted(site, staging):
    staging.deploy("2").until(Phase.PROGRESSING).run(2).act(ActionVerb.PROMOTE_FULL).finish()
    file = staging.home.root / "churn.yaml"
    assert_refused(promote(site, staging, "--to-file", file), "StageNotPassed", "skipped")
    assert not file.exists()


def test_a_mistyped_destination_and_a_rejection_in_the_stage_are_reported(site, staging, tmp_path):
    mistyped = promote(site, staging, "--to-home", tmp_path / "other")
    assert_code(mistyped.stderr, "DestinationNotFound", "other")
    assert not (tmp_path / "other").exists()
    rejection = approval_body((site.digest, site.digest), VALIDATOR, "Validator", "Reject")
    staging.home.objects.create(MODEL_APPROVAL, rejection)
    done = promote(site, staging.run(2), "--to-file", tmp_path / "churn.yaml")
    assert f"{VALIDATOR} rejected the model" in done.stderr


def test_attest_submits_each_attestation_once(site, tmp_path):
    first, again = (
        run_json(site.folder, "stage", "attest", MODEL, "--home", tmp_path) for _ in "12"
    )
    assert first == again
    stored = Home(root=tmp_path).objects.list(MODEL_ATTESTATION)
    assert sorted(one["spec"]["type"] for one in stored) == ["Package", "Signature"]


def open_audited(folder, name, *keys):
    stage = open_stage(folder / name, AuditedStage).govern(stage=name, keys=list(keys))
    stage.entry = create_key(stage.home.stage_key, name=name, stage=name).entry
    stage.client = Client(home=stage.home.root, workspace=folder / f"{name}-models")
    stage.world.behaviours[MODEL] = HEALTHY
    return stage


@pytest.fixture
def dev(site, tmp_path, monkeypatch):
    """A stage whose log has the training of its stable model."""
    monkeypatch.setenv("SLUICE_ACTOR", "promoter")
    stage = open_audited(tmp_path, "dev").deploy("1", digest=site.digest)
    stage.client = Client(home=stage.home.root, workspace=site.folder / WORKSPACE)
    assert stage.client.audit_model(site.digest).training.trainers == (TRAINER,)
    return stage.finish()


def test_the_trainer_and_the_subject_index_survive_two_promotions(site, dev, tmp_path):
    index, lineage = build_index("ann-1842"), ModelPackage.open(site.folder / "package").lineage
    header = index.header.model_copy(update={"dataset": lineage["data"]["raw"]})
    for one in (replace(index, header=header), build_index("of-another-model")):
        store_index(connect(site.place.tracking_uri), one.to_bytes(), NAME, site.place.artifacts)
    test, prod = open_audited(tmp_path, "test"), open_audited(tmp_path, "prod")
    for source, destination in ((dev, test), (test, prod), (test, prod)):
        source.client.promote_stage(NAME, destination.client)
        training = destination.run(1).finish().client.audit_model(site.digest).training
        assert (training.trainers, training.code) == ((TRAINER,), lineage["code"]["digest"])
    assert len(prod.read_log(AuditKind.TRAINING)) == 1
    assert len(list(list_indexes(connect(f"sqlite:///{tmp_path}/prod-models/mlflow.db")))) == 1
    receipt = prod.client.erase("ann-1842", dry_run=True).to_dict()
    assert f"{MODEL}, deployed as {NAME} (stable)" in json.dumps(receipt, default=str)


@pytest.mark.parametrize("is_trusted", [True, False])
def test_only_a_trusted_statement_names_the_trainer_through_gitops(dev, tmp_path, is_trusted):
    prod = open_audited(tmp_path, "prod", *[dev.entry] * is_trusted)
    dev.client.promote_stage(NAME, to_file=tmp_path / "churn.yaml")
    assert sluice(tmp_path, "apply", "-f", "churn.yaml", "--home", prod.home.root).returncode == 0
    logged = tuple(one.actor for one in prod.run(1).finish().read_log(AuditKind.TRAINING))
    assert logged == prod.read_claim(1).trainers == (TRAINER,) * is_trusted


def test_a_statement_keeps_its_trainer_while_the_log_is_unavailable(dev):
    dev.set_available(is_available=False)
    assert soak(dev).read_claim(1).trainers == (TRAINER,)
