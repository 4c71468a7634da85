"""The steps around `ingest` for a project with subjects, masks or pseudonyms."""

import os
import shutil
from functools import partial
from pathlib import Path
from typing import Any

from sluice_core.text import format_count
from sluice_ledger.erasure import ErasureList

from sluice_components.environment import digest_json
from sluice_components.erasures import load_training_erasures
from sluice_components.errors import RegistryUnavailableError, SourceError
from sluice_components.ingest.stage import ingest_plain, parse_joins
from sluice_components.parameter import unpack
from sluice_components.privacy.catalog import store_index
from sluice_components.privacy.keys import fingerprint_key, read_key
from sluice_components.privacy.plan import REPORT_KEY, PrivacyPlan
from sluice_components.privacy.screen import Screen
from sluice_components.project.source import Source
from sluice_components.registry import connect
from sluice_components.registry_address import refuse_catalog
from sluice_components.retry import retry
from sluice_components.step_failure import report_permanent_failure

Plain = dict[str, Any]


@report_permanent_failure()
def fingerprint_privacy_plain(base: str, privacy: Plain) -> str:
    """Return a digest of the erasure list and the key, which are not arguments of `ingest`."""
    return _digest_inputs(*_read_inputs(base, PrivacyPlan.model_validate(unpack(privacy))))


@report_permanent_failure()
def ingest_private_plain(
    base: str,
    arguments: Plain,
    privacy: Plain,
    *,
    raw: str,
    subjects: str,
    expected: str = "",
    ledger_token: str = "",
) -> Plain:
    """Run `ingest_plain` with a `PrivacyPlan`, and write the index of the remaining subjects.

    Args:
        base: The base location for relative source paths.
        arguments: The other arguments of `ingest_plain`.
        privacy: The plan.
        raw: The table to write.
        subjects: The index to write.
        expected: The result of `fingerprint_privacy_plain`, under which the outputs are cached.
        ledger_token: Replaces the token in the environment.

    Raises:
        SourceError: The erasure list cannot be read, or has changed since the run started.
        SecretError: The pseudonym key is missing.
    """
    plan = PrivacyPlan.model_validate(unpack(privacy))
    erasures, key = _read_inputs(base, plan, ledger_token)
    if expected and expected != _digest_inputs(erasures, key):
        raise SourceError(
            "the erasure list or the pseudonym key changed after this run started",
            hint="train again",
            code="SourceChanged",
        )
    screen = Screen(plan=plan, erasures=erasures, key=key)
    found = ingest_plain(base, **arguments, raw=raw, screen=screen)
    joins, views = parse_joins(unpack(arguments["joins"]))
    main = Source.model_validate(unpack(arguments["source"]))
    sources = [main, *(one.source for one in joins), *(one.source for one in views.views)]
    index = screen.build_index(found["digest"], dict.fromkeys(one.title for one in sources))
    Path(subjects).parent.mkdir(parents=True, exist_ok=True)
    Path(subjects).write_bytes(index.to_bytes())
    for warning in _list_warnings(screen, base):
        print(f"warning: {warning}", flush=True)  # noqa: T201 - to the step's log
        found["warnings"] = [*found.get("warnings", ()), warning]
    return found | {REPORT_KEY: screen.build_report().model_dump()}


@report_permanent_failure()
def index_subjects_plain(index: str, copy: str, project: str, registry: Plain) -> None:
    """Store an index in the registry, and among the outputs of a run that may have reused it."""
    Path(copy).parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(index, copy)
    refuse_catalog(registry["tracking_uri"])
    client = retry(partial(connect, registry["tracking_uri"]), RegistryUnavailableError)
    store_index(client, Path(index).read_bytes(), project, registry["artifacts"])


def _read_inputs(base: str, plan: PrivacyPlan, token: str = "") -> tuple[ErasureList, bytes]:
    key = read_key() if plan.needs_key else b""
    if not plan.has_subjects:
        return ErasureList(), key
    return load_training_erasures(base, plan.ledgers, token), key


def _digest_inputs(erasures: ErasureList, key: bytes) -> str:
    return digest_json([erasures.version, fingerprint_key(key)])


def _list_warnings(screen: Screen, base: str) -> list[str]:
    if screen.erased_rows:
        return [f"left out {format_count(screen.erased_rows, 'row')} of erased subjects"]
    is_remote = "://" in base or "KUBERNETES_SERVICE_HOST" in os.environ
    has_ledger = screen.plan.ledgers or os.environ.get("SLUICE_LEDGER_URL")
    if screen.plan.has_subjects and is_remote and not has_ledger:
        return ["SLUICE_LEDGER_URL is not set, so no erasure list was applied"]
    return []
