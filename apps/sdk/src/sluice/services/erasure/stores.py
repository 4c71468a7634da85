"""The stores that an erasure covers, and the places that it cannot reach."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final

from sluice_core.governance.settings import read_serving_spec
from sluice_ledger.mentions import is_distinctive

from sluice.services.erasure.free_text.audit_log import erase_audit_log
from sluice.services.erasure.free_text.files import erase_files
from sluice.services.erasure.free_text.objects import erase_objects
from sluice.services.erasure.free_text.registry import search_registry
from sluice.services.erasure.free_text.search import TextSearch
from sluice.services.erasure.ledger import erase_ledger, erase_spools
from sluice.services.erasure.list_copy import copy_list
from sluice.services.erasure.online_store import erase_online_store
from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.target import Target
from sluice.services.messages.error_messages import KNOWN_ERRORS

Eraser = Callable[[Erasure], Removal | None]
"""Erases idempotently, and returns None if the installation has no such store."""
_TOPICS: Final = ("input", "output", "rejected", "labels", "events", "log")


def _erase_workspace(erasure: Erasure) -> Removal | None:
    from sluice.services.erasure.step_outputs import erase_workspace  # noqa: PLC0415 - slow

    return erase_workspace(erasure)


def _erase_kubeflow(erasure: Erasure) -> Removal | None:
    from sluice.services.erasure.step_outputs import erase_kubeflow  # noqa: PLC0415 - slow

    return erase_kubeflow(erasure)


def _find_learners(erasure: Erasure) -> Removal | None:
    from sluice.services.erasure.learners import find_learners  # noqa: PLC0415 - slow

    return find_learners(erasure)


def list_erasers(erasure: Erasure) -> list[tuple[str, Eraser]]:
    """Return the stores in the order of the erasure. Some can be searched only by name."""
    search = TextSearch(erasure)
    by_digest: list[tuple[str, Eraser]] = [
        ("spool", erase_spools),
        ("ledger", erase_ledger),
        ("online store", erase_online_store),
        ("erasure list", copy_list),
    ]
    by_name: list[tuple[str, Eraser]] = [
        ("step outputs", _erase_workspace),
        ("kubeflow", _erase_kubeflow),
        ("training data", _find_learners),
        ("audit log", partial(erase_audit_log, search)),
        ("objects", partial(erase_objects, search)),
        ("registry tags", partial(search_registry, search)),
        ("local files", partial(erase_files, search)),
    ]
    return by_digest + by_name if erasure.subjects else by_digest


def list_unreached(erasure: Erasure) -> Iterator[str]:
    """Yield the places that may still have data of the subjects."""
    yield "backups and other copies of the stores, until you delete them"
    if topics := _list_topics(erasure.target):
        yield f"the Kafka topics {', '.join(topics)}, until their retention ends"
    yield from choose_installation(erasure.target).list_unerasable()
    if not erasure.subjects:
        yield "restored step outputs, reasons and notes, until you erase their subjects by name"
    if not all(map(is_distinctive, erasure.subjects)):
        yield "IDs that could be an ordinary word or number, in text other than reasons and notes"
    yield "reasons in sent notifications, alerts, traces and exported dossiers; delete them there"
    yield "your sources (files, databases and Kafka topics) and the outputs of batch predictions"
    yield "earlier exports of feature views, review rows and labelled predictions"
    yield "predictions whose request had no user, no subject and no value in a subject column"


def _list_topics(target: Target) -> list[str]:
    """Return the topics of all deployments, or none if the user cannot read these."""
    bodies = []
    with suppress(*KNOWN_ERRORS):
        bodies = choose_installation(target).list_deployments()
    specs = (spec for one in bodies for spec in (one.get("spec") or {}, read_serving_spec(one)))
    streams = [spec.get("stream") or {} for spec in specs]
    return sorted({one[role] for one in streams for role in _TOPICS if one.get(role)})
