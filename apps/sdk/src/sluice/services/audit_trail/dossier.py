"""Writes a deployment's dossier: a page, the same content as JSON, and the log to verify it."""

import json
import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime, tzinfo
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

from pydantic_core import to_jsonable_python
from sluice_base.text import Text
from sluice_core.api.incident import Incident
from sluice_core.governance.evidence import read_package_files
from sluice_core.types import REGISTRY_PREFIX
from sluice_kube.resources import MODEL_ATTESTATION
from sluice_ledger.audit import AuditKind
from sluice_ledger.audit.log_file import Selection
from sluice_ledger.audit.records import AuditRecord
from sluice_ledger.audit.trainers import ORIGIN_KINDS
from sluice_ledger.audit.verify import AuditProblem, ProblemKind
from sluice_ledger.errors import LedgerError
from sluice_package.layout import LINEAGE, METRICS

from sluice.errors import InvalidInputError, NotFoundError
from sluice.services.audit_log.checkpoints import make_checkpoint
from sluice.services.audit_log.verification import AuditVerification, download_log, verify_file
from sluice.services.audit_trail import wording
from sluice.services.audit_trail.exceptions import find_exceptions
from sluice.services.audit_trail.history import DeploymentHistory
from sluice.services.audit_trail.questions import find_present, resolve_model
from sluice.services.audit_trail.results import AuditedModel, AuditGap, AuditResult
from sluice.services.audit_trail.sections import BOM, MAX_ROWS, Material, Plain, build_sections
from sluice.services.audit_trail.trail import AuditSource, AuditTrail, open_trail
from sluice.services.installation.choice import choose_installation
from sluice.services.messages.errors import KNOWN_ERRORS, format_message
from sluice.services.messages.notices import warn
from sluice.services.messages.templates import render_report
from sluice.services.monitor.incidents import read_incidents
from sluice.services.rollouts.status import open_rollouts

PAGE: Final = "dossier.html"
CONTENT: Final = "dossier.json"
LOG: Final = "audit-log.jsonl"
CHECKPOINTS: Final = "checkpoints.txt"
DISCLAIMER: Final = (
    "This dossier lists what Sluice has recorded, in the order of Annex IV of the EU AI Act. It is"
    " not a conformity assessment, and it does not show that any law or standard is met."
)


@dataclass(frozen=True, slots=True, kw_only=True)
class DossierOptions:
    """What to export, and where."""

    name: str
    folder: Path
    model: str = ""
    """A digest, URI or revision. Defaults to the last stable model."""
    zone: tzinfo | None = None
    with_log: bool = True


@dataclass(frozen=True, slots=True, kw_only=True)
class Dossier(AuditResult):
    """An exported dossier.

    Attributes:
        page: The HTML file. The other files are in the same folder.
        digest: The digest of the model that it describes.
        verified: Whether the log passed verification.
        gaps: What Sluice can record, but does not have.
    """

    page: Path
    files: tuple[str, ...]
    digest: str
    verified: bool
    gaps: tuple[str, ...]


def export_dossier(source: AuditSource, options: DossierOptions) -> Dossier:
    """Write a dossier to a new or empty folder. A failed export leaves no files.

    Raises:
        InvalidInputError: The folder is in use.
        NotFoundError: The log does not have the deployment or the model.
    """
    folder = options.folder
    if folder.exists() and (not folder.is_dir() or any(folder.iterdir())):
        raise InvalidInputError(
            f"{folder} already exists and is not an empty folder",
            hint="choose another name",
            code="FileExists",
        )
    with open_trail(source, options.name) as trail:
        material, gaps = _collect(trail, options), trail.list_gaps(None, None)
    folder.parent.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=folder.parent, prefix=".sluice-") as scratch:
        made = Path(scratch)
        verification = _copy_log(source, made, _select_entries(material))
        if not options.with_log:
            for file in list(made.iterdir()):
                file.unlink()
        content = _build_content(material, gaps, verification, made)
        text = json.dumps(to_jsonable_python(content, inf_nan_mode="strings"), indent=2)
        (made / CONTENT).write_text(f"{text}\n", encoding="utf-8")
        page = render_report(
            "audit/dossier.html",
            verification=verification,
            **content,
            words=material.words,
            wording=wording,
            max_rows=MAX_ROWS,
        )
        (made / PAGE).write_text(page, encoding="utf-8", errors="replace")
        if material.bom:
            (made / BOM).write_text(f"{json.dumps(material.bom, indent=2)}\n", encoding="utf-8")
        folder.mkdir(exist_ok=True)
        names = tuple(file.replace(folder / file.name).name for file in sorted(made.iterdir()))
    return Dossier(
        page=folder / PAGE,
        files=names,
        digest=material.model.digest,
        verified=verification.passed,
        gaps=tuple(content["gaps"]),
    )


def _collect(trail: AuditTrail, options: DossierOptions) -> Material:
    if len(trail.histories) > 1:
        raise InvalidInputError(
            f"several namespaces have a deployment {options.name}",
            hint="add ?namespace=NAME to the ledger's URL, for one of"
            f" {', '.join(key[0] for key in trail.histories)}",
            code="AmbiguousDeployment",
        )
    (history,) = trail.histories.values()
    digest = resolve_model(trail, options.model) if options.model else ""
    revision = history.find_model(digest) if digest else _find_last_stable(history)
    if revision is None:
        command = trail.source.target.name_command("audit", "log", "--deployment", options.name)
        raise NotFoundError(
            f"the audit log has no {options.model or 'model'} in the deployment {options.name}",
            hint="see " + command,
            code="ModelVersionNotFound",
        )
    deployment = history.describe_last_use(revision, find_present(trail))
    (model,) = deployment.models
    ends = [
        one.time
        for one in history.select(AuditKind.VERDICT)
        if one.data.get("revision") == model.revision
    ]
    material = Material(
        history=history,
        deployment=deployment,
        model=model,
        spec=history.find_spec(ends[-1] if ends else None).get("spec", {}),
        exceptions=find_exceptions(trail),
        words=wording.Wording(options.zone),
    )
    incidents, problems = _read_incidents(trail.source, options.name)
    material = replace(material, incidents=incidents, incident_problems=problems)
    return _add_package(trail.source, material)


def _find_last_stable(history: DeploymentHistory) -> Plain | None:
    traffic = reversed(history.select(AuditKind.TRAFFIC))
    return next((one.data["revisions"][0] for one in traffic if one.data.get("revisions")), None)


def _read_incidents(source: AuditSource, name: str) -> tuple[Sequence[Incident], Sequence[str]]:
    if source.url:
        return (), ("only the ledger was read",)
    try:
        return read_incidents(open_rollouts(source.target), name)
    except KNOWN_ERRORS as error:
        return (), (format_message(error),)


def _add_package(source: AuditSource, material: Material) -> Material:
    """Add the package's lineage, evaluation and bill of materials, checked against its digest.

    An auditor may have no access to the registry. An attestation then provides the first two.
    """
    try:
        lineage, evaluation, bom = _read_package(source, material.model)
    except KNOWN_ERRORS as error:
        if attested := _find_attested(source, material.model.digest):
            lineage, evaluation = attested.get(LINEAGE, {}), attested.get(METRICS, {})
            problem = format_message(error)
            return replace(material, lineage=lineage, evaluation=evaluation, bom_problem=problem)
        return replace(material, package_problem=format_message(error))
    return replace(material, lineage=lineage, evaluation=evaluation, bom=bom)


def _read_package(source: AuditSource, model: AuditedModel) -> tuple[Plain, Plain, Plain]:
    if not model.digest:
        raise NotFoundError(
            "the log has no digest to check it against", code="ModelVersionNotFound"
        )
    from sluice.services.approvals.attestations import open_stored  # noqa: PLC0415 - slow to import
    from sluice.services.installation.registry_access import open_registry  # noqa: PLC0415 - slow to import
    from sluice.services.packages.bom import build_bom  # noqa: PLC0415 - slow to import

    named = None if model.uri.startswith(REGISTRY_PREFIX) else ""
    with (
        open_registry(source.target, source.workspace, named) as registry,
        open_stored(model.uri, registry, model.digest) as stored,
    ):
        return stored.package.lineage, stored.package.metrics, build_bom(stored.package)


def _find_attested(source: AuditSource, digest: str) -> Plain | None:
    try:
        rollouts = open_rollouts(source.target)
        specs = [
            one["spec"] for one in rollouts.cluster.list(MODEL_ATTESTATION, rollouts.namespace)
        ]
        found = next((s for s in specs if (s["digest"], s["type"]) == (digest, "Package")), None)
        return read_package_files(found["content"], digest) if found else None
    except KNOWN_ERRORS:
        return None


def _select_entries(material: Material) -> Selection:
    """Select the deployment's entries, its models' origins, and its policies and gaps."""
    history = material.history
    own = {one.sequence for one in history.entries}
    served = (one.data.get("revisions", ()) for one in history.select(AuditKind.TRAFFIC))
    digests = {one.digest for one in history.entries} | {material.model.digest}
    digests.update(one.get("digest", "") for some in served for one in some)

    def select(record: AuditRecord) -> bool:
        is_near = record.namespace == history.namespace
        if record.deployment:
            return record.sequence in own or (is_near and record.deployment == history.name)
        if record.kind in ORIGIN_KINDS:
            return bool(record.digest) and record.digest in digests
        return is_near and record.kind in {AuditKind.POLICY, AuditKind.GAP}

    return select


def _copy_log(source: AuditSource, folder: Path, select: Selection) -> AuditVerification:
    """Copy the log and its checkpoints, and verify the copies."""
    kept = {} if source.url else choose_installation(source.target).load_checkpoints()
    notes = [one.note for found in kept.values() for one in found]
    try:
        notes.append(make_checkpoint(source.target, source.url, None).checkpoint.note)
    except LedgerError as error:
        warn(Text("cannot sign the newest entries: {}", error))
    if notes:
        (folder / CHECKPOINTS).write_text("\n".join(dict.fromkeys(notes)), encoding="utf-8")
    try:
        download_log(source.target, source.url, folder / LOG, select)
    except LedgerError as error:
        if error.code != "NamespaceForbidden":
            raise
        problem = AuditProblem(kind=ProblemKind.UNREADABLE, entry=0, message=str(error))
        counts = {"entries": 0, "redacted": 0, "signed": 0, "confirmed": 0}
        return AuditVerification(**counts, kept_in=(), key="", problems=(problem,), warnings=())
    return verify_file(folder / LOG, [folder / CHECKPOINTS] if notes else [], [])


def _build_content(
    material: Material, gaps: Sequence[AuditGap], verification: AuditVerification, folder: Path
) -> dict[str, Any]:
    sections = build_sections(material)
    failure = "could not be verified" if verification.is_unread else "did not pass verification"
    record_gaps = [
        *(f"The log {failure}: {one.message}" for one in verification.problems),
        *(f"{material.words.format_gap(replace(one, deployment=''))}." for one in gaps),
    ]
    if verification.passed and not verification.signed:
        record_gaps.append("The log has no signed checkpoint.")
    command = ["sluice", "audit", "verify", "--file", LOG]
    if (folder / CHECKPOINTS).exists():
        command += ("--checkpoint", CHECKPOINTS, "--key", verification.key)
    return {
        "disclaimer": DISCLAIMER,
        "exported": datetime.now(UTC),
        "deployment": material.deployment,
        "gaps": [*(gap for one in sections for gap in one.gaps), *record_gaps],
        "sections": sections,
        "exceptions": material.exceptions,
        "record": {
            "gaps": record_gaps,
            "verification": {**verification.to_dict(), "kept_in": ()},
            "command": shlex.join(command) if (folder / LOG).exists() else "",
        },
        "lineage": material.lineage,
        "evaluation": material.evaluation,
    }
