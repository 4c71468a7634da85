"""Finds the subjects of an erasure in free text, and masks them or names where they remain."""

import json
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from sluice_core.signing.keys import SigningError
from sluice_core.signing.stage import parse_statement
from sluice_kube.errors import (
    ClusterError,
    ConflictError,
    ForbiddenError,
    KindNotInstalledError,
    SluiceError,
)
from sluice_kube.interface import KubernetesApi
from sluice_kube.resources import (
    EVENT,
    GOVERNANCE_POLICY,
    INCIDENT,
    MODEL_APPROVAL,
    MODEL_ATTESTATION,
    MODEL_DEPLOYMENT,
    MODEL_MONITOR,
    ROLLOUT_ACTION,
    ROLLOUT_RUN,
    TRAINING_RUN,
    Kind,
    Object,
    name_of,
    namespace_of,
    status_of,
)
from sluice_ledger.audit import AuditEntry, AuditQuery, list_entries
from sluice_ledger.audit.records import PERMANENT_KINDS
from sluice_ledger.audit.sql import MAX_REDACTED, build_masked_copy
from sluice_ledger.errors import LedgerError
from sluice_ledger.mentions import Mentions, is_distinctive, list_encodings
from sluice_ledger.sqlite.store import SqliteLedger
from sluice_ledger.subject_index import drop_examples
from sluice_operator.controller.journal_blocks import JournalError, decompress
from sluice_operator.kube.folder import FolderApiServer

from sluice.services.audit_log.access import open_audit_log
from sluice.services.audit_log.events import find_actor
from sluice.services.erasure.ledger import open_erasure_ledger
from sluice.services.erasure.receipt import Erasure, Removal, describe_error, hide_subjects
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry_pages import read_pages

_TYPED_FIELDS: Final = frozenset({"reason", "purpose"})
_QUOTED_LENGTH: Final = 100
"""Messages shorten a long reason, so its beginning identifies a quotation."""

_REFUSALS = ("Forbidden", "MissingScope", "LedgerTokenNotFound")

_REMEDIES: Final = {
    ROLLOUT_ACTION: "once it is processed, {delete}",
    MODEL_APPROVAL: "if it is still needed, have the decision made again; then {delete}",
    TRAINING_RUN: "once it has finished, {delete}",
    INCIDENT: "once it is closed, {delete}",
    GOVERNANCE_POLICY: "edit it and apply it again",
    ROLLOUT_RUN: "once you no longer need to replay or promote this rollout, {delete}",
    MODEL_ATTESTATION: "once its model no longer needs it, {delete}",
    MODEL_DEPLOYMENT: "check its spec; its status quotes a reason until later rollouts and"
    " decisions displace it, or you delete the deployment",
    MODEL_MONITOR: "its status quotes other objects and inputs, so erase again after those change",
    EVENT: "wait until it expires, or {delete}",
}
"""The kinds that have typed text come before those that quote it."""

_SKIPPED: Final = ("ledger.db", "features.db", "spool", "servers")
"""The stores that have their own part of the receipt, and the copies of model packages."""
_CHUNK_BYTES: Final = 1 << 20

_REASON_TAG = "sluice.retraining.reason"
_WITH_DELETED = 3
"""MLflow's `ViewType.ALL`."""


class TextSearch:
    """Finds a distinctive ID anywhere, and any other only in typed text and quotations of that.

    Otherwise, the subject `7` would be found in every timestamp and count.
    """

    def __init__(self, erasure: Erasure) -> None:
        self.erasure = erasure
        self.distinctive = Mentions(filter(is_distinctive, erasure.subjects))
        self.namespaces: set[str] = set()
        """The namespaces that have deployments in the audit log."""
        self.files: set[Path] = set()
        """The files that were searched as objects."""
        self.found: set[str] = set()
        self._ambiguous = Mentions(one for one in erasure.subjects if not is_distinctive(one))
        self._quotations: set[str] = set()

    def test(self, value: Any) -> bool:
        """Return whether a text or a JSON value may name a subject."""
        texts = list(_list_texts(value))
        is_typed = False
        for text in (text for field, text in texts if field in _TYPED_FIELDS):
            if self._ambiguous.find(text):
                is_typed = True
                for form in (text, self.distinctive.mask(text)):
                    self._quotations |= list_encodings(form[:_QUOTED_LENGTH])
        whole = "\n".join(text for _, text in texts)
        self.found |= (named := self.distinctive.find(whole))
        return is_typed or bool(named) or any(one in whole for one in self._quotations)

    def describe_failure(self, what: str, error: Exception) -> str:
        """Return the gap for a place that could not be searched."""
        return f"cannot search {what}: {describe_error(error, self.erasure)}"

    def report(self, counts: Mapping[str, int], gaps: Iterable[str]) -> Removal:
        """Return a store's result. A short number in a gap is that of an entry or an attempt."""
        subjects = self.erasure.subjects
        named = [one for one in subjects if is_distinctive(one) or not one.isdecimal()]
        hidden = replace(self.erasure, subjects=named)
        return Removal(
            counts=counts,
            gaps=tuple(hide_subjects(one, hidden) if named else one for one in gaps),
            found=[place for place, one in enumerate(subjects) if one in self.found],
        )


def _list_texts(value: Any, field: str = "") -> Iterator[tuple[str, str]]:
    if isinstance(value, str):
        yield field, value
    elif isinstance(value, Mapping):
        for key, one in value.items():
            yield from _list_texts(one, key)
    elif isinstance(value, list | tuple):
        for one in value:
            yield from _list_texts(one, field)


def erase_audit_log(search: TextSearch, erasure: Erasure) -> Removal | None:
    """Replace entries with masked copies, and name those that may still have a subject."""
    if not choose_installation(erasure.target).has_ledger():
        return None
    try:
        entries = list(_find_entries(search))
    except (LedgerError, SluiceError) as error:
        if not error.code.endswith(_REFUSALS):
            raise
        what = "the reasons without an audit-token for all namespaces"
        return search.report({}, [search.describe_failure(what, error)])
    copies = [(one, build_masked_copy(one, search.distinctive)) for one in entries]
    masked = [one.sequence for one, copy in copies if copy]
    if masked and not erasure.dry_run:
        _mask_entries(erasure, masked, sorted(search.found))
    kept = (one for one, copy in copies if not copy or search.test([copy.actor, copy.data]))
    return search.report({"masked_entries": len(masked)}, map(_describe_entry, kept))


def _find_entries(search: TextSearch) -> Iterator[AuditEntry]:
    with open_audit_log(search.erasure.target) as ledger:
        for entry in list_entries(ledger.in_namespace(""), AuditQuery()):
            if entry.deployment:
                search.namespaces.add(entry.namespace)
            if search.test([entry.actor, entry.data]):
                yield entry


def _mask_entries(erasure: Erasure, entries: Sequence[int], subjects: Sequence[str]) -> None:
    actor = find_actor(erasure.target)
    with open_erasure_ledger(erasure) as ledger:
        assert ledger is not None, "only a dry run has none"
        for start in range(0, len(entries), MAX_REDACTED):
            part, everywhere = entries[start : start + MAX_REDACTED], ledger.in_namespace("")
            everywhere.redact_audit(part, actor=actor, reason="Erasure", subjects=subjects)
        if isinstance(ledger, SqliteLedger):
            ledger.purge()


def _describe_entry(entry: AuditEntry) -> str:
    remedy = f"check it with `sluice audit log`, then run `sluice audit redact {entry.sequence}`"
    if entry.kind in PERMANENT_KINDS:
        remedy = "verification needs this entry, so restrict who can read the log"
    where = f" in {entry.namespace}" if entry.namespace else ""
    return f"entry {entry.sequence} ({entry.kind}{where}) may name a subject; {remedy}"


def erase_objects(search: TextSearch, erasure: Erasure) -> Removal | None:
    """Search the target's namespace, and each other one that shares its audit log.

    Only the objects of local mode are masked. In a cluster, a reason is immutable and only
    controllers write a status. A rollout's record is never changed, because the digests that
    `sluice rollout replay` checks cover the reasons.
    """
    installation = choose_installation(erasure.target)
    if not installation.exists():
        return None
    rollouts, gaps, masked = installation.open_rollouts(), list[str](), 0
    api, namespaces = rollouts.cluster, sorted({rollouts.namespace, *search.namespaces} - {""})
    for kind, bodies in _list_objects(api, namespaces, gaps):
        if isinstance(api, FolderApiServer):
            search.files.update(api.path(kind, _identify(one)).resolve() for one in bodies)
        current = (_drop_skew_examples(erasure, api, kind, one) for one in bodies)
        for body in (one for one in current if search.test(_unpack(one))):
            is_editable = isinstance(api, FolderApiServer) and _is_editable(kind, body, bodies)
            left = _mask_object(search, api, kind, body) if is_editable else body
            masked += left != body
            if left == body or search.test(left):
                gaps.append(_describe_object(api, kind, body))
    return search.report({"masked_objects": masked}, gaps)


def _list_objects(
    api: KubernetesApi, namespaces: Sequence[str], gaps: list[str]
) -> Iterator[tuple[Kind, Sequence[Object]]]:
    """Yield the objects of each kind, and add a gap for each namespace that denies any."""
    for namespace in ("", *namespaces):
        denied = []
        for kind in (one for one in _REMEDIES if one.namespaced == bool(namespace)):
            try:
                yield kind, api.list(kind, namespace)
            except KindNotInstalledError:
                continue
            except ForbiddenError:
                denied.append(kind.plural)
        if denied:
            gaps.append(
                f"you may not list {', '.join(denied)} in {namespace or 'the cluster'}, so they"
                " were not searched; have a user with that permission repeat the erasure"
            )


def _drop_skew_examples(erasure: Erasure, api: KubernetesApi, kind: Kind, body: Object) -> Object:
    """Follow the ledger, which has deleted them. In a cluster, the monitor's next pass does so."""
    if kind != MODEL_MONITOR:
        return body
    rest: Object = json.loads(json.dumps(body), object_hook=drop_examples)
    if rest != body and isinstance(api, FolderApiServer) and not erasure.dry_run:
        with suppress(ConflictError):  # a running monitor has just written the status
            api.replace_status(kind, rest)
    return rest


def _unpack(body: Object) -> list[Any]:
    """Return an object, and the texts that it stores in encoded form."""
    status, parts = status_of(body), list[Any]([body])
    with suppress(JournalError):  # the rest of a damaged journal cannot be decoded at all
        parts += (one.decode(errors="replace") for one in decompress(status.get("journal", "")))
    if signed := status.get("statement") or (body.get("spec") or {}).get("content"):
        with suppress(SigningError):  # other attestations have no free text
            parts.append(parse_statement(signed).claim.to_dict())
    return parts


def _is_editable(kind: Kind, body: Object, peers: Sequence[Object]) -> bool:
    """Return whether a new resource version leaves the order of actions and decisions intact."""
    if kind == MODEL_APPROVAL:
        second = body["metadata"]["creationTimestamp"]
        own = (one for one in peers if one["spec"]["digest"] == body["spec"]["digest"])
        tied = (one for one in own if one["metadata"]["creationTimestamp"] == second)
        return all(one["spec"]["decision"] == body["spec"]["decision"] for one in tied)
    return bool(body.get("status")) if kind == ROLLOUT_ACTION else kind in {INCIDENT, TRAINING_RUN}


def _mask_object(search: TextSearch, api: KubernetesApi, kind: Kind, body: Object) -> Object:
    masked: Object = search.distinctive.mask_fields(body)
    if masked != body and not search.erasure.dry_run:
        api.replace_status(kind, search.distinctive.mask_fields(api.replace(kind, masked)))
    return masked


def _describe_object(api: KubernetesApi, kind: Kind, body: Object) -> str:
    namespace, name = key = _identify(body)
    delete = f"run `kubectl delete {kind.plural}.{kind.group} {name} -n {namespace}`"
    if isinstance(api, FolderApiServer):
        delete = f"delete {api.path(kind, key)}"
    remedy = _REMEDIES[kind].format(delete=delete)
    return f"{kind.kind} {'/'.join(filter(None, key))} may name a subject; {remedy}"


def _identify(body: Object) -> tuple[str, str]:
    return namespace_of(body), name_of(body)


def erase_files(search: TextSearch, erasure: Erasure) -> Removal | None:
    """Search every file of the state directory that no other store covers."""
    root = choose_installation(erasure.target).locate_file()
    if root is None or not root.is_dir():
        return None
    tops = (one for one in root.iterdir() if not one.name.startswith(_SKIPPED))
    files = sorted(one for top in tops for one in (top, *top.rglob("*")) if one.is_file())
    masked, gaps = 0, []
    for file in (one for one in files if one.resolve() not in search.files):
        is_log = file.suffix == ".log" and file.is_relative_to(root / "logs")
        try:
            is_masked, is_left = _search_file(search, file, is_log=is_log)
        except FileNotFoundError:  # a temporary file of a running process
            continue
        except OSError as error:
            gaps.append(search.describe_failure(str(file), error))
            continue
        masked += is_masked
        if is_left:
            gaps.append(f"{file} may name a subject; edit or delete it while Sluice is stopped")
    return search.report({"masked_logs": masked}, gaps)


def _search_file(search: TextSearch, file: Path, *, is_log: bool) -> tuple[bool, bool]:
    """Return whether anything is masked, and whether a subject may be left.

    A log is overwritten in place and keeps its size, because a process may be appending to it.
    """
    is_masked = is_left = False
    with file.open("r+b" if is_log and not search.erasure.dry_run else "rb") as stream:
        while chunk := b"".join(stream.readlines(_CHUNK_BYTES)):
            if not search.test(text := chunk.decode(errors="surrogateescape")):
                continue
            left = search.distinctive.mask(text, keep_bytes=True) if is_log else text
            is_masked, is_left = is_masked or left != text, is_left or search.test(left)
            if left != text and stream.writable():
                stream.seek(stream.tell() - len(chunk))
                stream.write(left.encode(errors="surrogateescape"))
    return is_masked, is_left


def search_registry(search: TextSearch, erasure: Erasure) -> Removal | None:
    """Search the reasons of retrainings, and the outcomes of rollouts that versions record."""
    if not choose_installation(erasure.target).has_registry(erasure.workspace):
        return None
    from sluice_components.registry_file import RegistryFile  # noqa: PLC0415 - slow to import

    from sluice.services.installation.registry_access import open_registry  # noqa: PLC0415 - slow

    try:
        with open_registry(erasure.target, erasure.workspace, None) as registry:
            texts = RegistryFile(registry.uri).list_texts(_REASON_TAG)
            gaps = [
                f"the {field} of {title} may name a subject; edit or delete it in MLflow"
                for title, field, text in (
                    _list_registry_texts(registry.connect()) if texts is None else texts
                )
                if search.test({field.rpartition(".")[2]: text})
            ]
    except ClusterError as error:
        if error.code != "ComponentNotInstalled":
            raise
        return None
    return search.report({}, gaps)


def _list_registry_texts(client: Any) -> Iterator[tuple[str, str, str]]:
    for version in read_pages(client.search_model_versions):
        title = f"models:/{version.name}/{version.version}"
        yield from ((title, f"tag {key}", text) for key, text in version.tags.items())
        yield title, "description", version.description
    for experiment in read_pages(client.search_experiments, _WITH_DELETED):
        query = [experiment.experiment_id], f"tags.`{_REASON_TAG}` != ''", _WITH_DELETED
        for run in read_pages(client.search_runs, *query):
            yield f"the run {run.info.run_id}", f"tag {_REASON_TAG}", run.data.tags[_REASON_TAG]
