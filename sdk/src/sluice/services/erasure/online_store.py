"""Erases subjects from the online store, under the keys whose values are subjects."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from sluice_features.online import OnlineStore
from sluice_kube.errors import ClusterError
from sluice_ledger.erasure import ErasureList

from sluice.services.erasure.ledger import open_erasure_ledger
from sluice.services.erasure.receipt import Erasure, Removal
from sluice.services.features.store_access import open_target_store


@contextmanager
def open_online_store(erasure: Erasure) -> Iterator[OnlineStore | None]:
    """Open the online store, or yield None if the cluster has none."""
    with ExitStack() as resources:
        try:
            store = resources.enter_context(open_target_store(erasure.target, erasure.store))
        except ClusterError as error:
            if error.code != "ComponentNotInstalled":
                raise
            store = None
        yield store


def erase_online_store(erasure: Erasure) -> Removal | None:
    """Delete the subjects' features, and exclude them from later fills."""
    if erasure.skip_features:
        return Removal(notes=("not searched, because of --skip-features",))
    with open_online_store(erasure) as store:
        if store is None or not (names := store.list_key_names()):
            _remember_keys(erasure, set(erasure.keys))
            return None
        if not erasure.subjects:
            return _erase_listed(store, erasure, names & erasure.erasures.entity_keys)
        if unknown := sorted(set(erasure.keys) - names):
            listed = ", ".join(sorted(names))
            return Removal(problem=f"no view has the key {unknown[0]}; the keys are: {listed}")
        return _erase_named(store, erasure, names)


def _erase_named(store: OnlineStore, erasure: Erasure, names: set[str]) -> Removal:
    subjects = erasure.subjects
    known = names & (set(erasure.keys) | _recall_keys(erasure))
    found = {name: store.find_entities(name, subjects) for name in sorted(known or names)}
    # A number can also be the ID of a product or a shop, whose features must stay.
    chosen = known or {name for name, own in found.items() if not all(map(str.isdecimal, own))}
    if doubtful := [name for name, own in found.items() if own and not chosen]:
        return Removal(
            problem=f"a subject's number is a value of the key {' and of '.join(doubtful)}; pass"
            " --key with the key that identifies people, or --skip-features if none does"
        )
    _remember_keys(erasure, chosen)
    for name in () if erasure.dry_run else sorted(chosen):
        store.forget(name, *subjects)
    erased = set[str]().union(*(found[name] for name in chosen))
    return Removal(
        counts={"entities": len(erased)},
        found=[place for place, one in enumerate(subjects) if one in erased],
        notes=tuple(_describe_keys(chosen, names - found.keys())),
    )


def _describe_keys(chosen: set[str], skipped: set[str]) -> Iterator[str]:
    if chosen:
        yield f"keys that identify subjects: {', '.join(sorted(chosen))}"
    if skipped:
        yield f"keys that were not searched: {', '.join(sorted(skipped))}; add one with --key"


def _erase_listed(store: OnlineStore, erasure: Erasure, names: set[str]) -> Removal:
    erased = set()
    for name in sorted(names):
        found = store.select_entities(name, erasure.erasures.__contains__)
        if found and not erasure.dry_run:
            store.forget(name, *found)
        erased |= found
    return Removal(counts={"entities": len(erased)})


def _recall_keys(erasure: Erasure) -> frozenset[str]:
    with open_erasure_ledger(erasure) as ledger:
        return ledger.read_erasures().entity_keys if ledger else frozenset()


def _remember_keys(erasure: Erasure, names: set[str]) -> None:
    """Add keys to the erasure list, for later erasures and for a store that has lost its data."""
    if names and not erasure.dry_run:
        with open_erasure_ledger(erasure) as ledger:
            assert ledger is not None, "only a dry run has none"
            ledger.apply_erasures(ErasureList(entity_keys=frozenset(names)))
