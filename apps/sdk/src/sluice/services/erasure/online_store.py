"""Erases subjects from the online store, under the keys whose values are subjects."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Final

from sluice_features.online import OnlineStore, StoreError
from sluice_ledger.erasure import ErasureList
from sluice_package.subjects import spell_subject

from sluice.services.erasure.ledger import open_erasure_ledger
from sluice.services.erasure.paddings import Paddings
from sluice.services.erasure.receipt import Erasure, Removal, describe_spelling
from sluice.services.features.store_access import open_optional_store
from sluice.services.installation.choice import choose_installation
from sluice.services.messages.errors import KNOWN_ERRORS

_Entities = Mapping[str, Collection[str]]
"""The values of each key."""
_NUMBER: Final = re.compile(r"[+-]?[\d_]+")
_REFUSALS: Final = frozenset({"StoreAccessDenied", "StoreCommandRejected"})
_NOT_REWRITTEN: Final = (
    "the server refuses to rewrite its files, which may still have the deleted keys; have its"
    " administrator run BGREWRITEAOF, and BGSAVE if it keeps snapshots"
)


def erase_online_store(erasure: Erasure) -> Removal | None:
    """Delete the subjects' features, and exclude them from later fills."""
    if erasure.skip_features:
        return Removal(gaps=("not searched, because of --skip-features",))
    known = _recall_keys(erasure)
    with suppress(*KNOWN_ERRORS):  # the ledger's part of the receipt has the error
        _remember_keys(erasure, known)  # first, because this store may be unavailable
    with open_optional_store(erasure.target, erasure.store) as store:
        if store is None or not (names := store.list_key_names()):
            _remember_keys(erasure, set(erasure.keys))
            return None
        if not erasure.subjects:
            return _erase_listed(store, erasure, _select_keys(store, known))
        if unknown := sorted(set(erasure.keys) - names):
            listed = ", ".join(sorted(names))
            return Removal(problem=f"no view has the key {unknown[0]}; the keys are: {listed}")
        return _erase_named(store, erasure, names, _select_keys(store, known.union(erasure.keys)))


def _select_keys(store: OnlineStore, names: set[str]) -> set[str]:
    """Return the names that some view has for a key, in requests or in its source."""
    views = store.list_views()
    return {name for name in names if any(one.find_key_type(name) for one in views)}


def _erase_named(store: OnlineStore, erasure: Erasure, names: set[str], known: set[str]) -> Removal:
    subjects = erasure.subjects
    found = {name: store.find_entities(name, subjects) for name in sorted(names | known)}
    # A number can also be the ID of a product or a shop, whose features must stay.
    chosen = known | {name for name, own in found.items() if not all(map(_NUMBER.fullmatch, own))}
    same = chosen | _list_synonyms(store, chosen)
    doubtful = " and of ".join(name for name, own in found.items() if own and name not in same)
    if doubtful and not chosen:
        return Removal(
            problem=f"a subject's number is a value of the key {doubtful}; pass --key with the key"
            " that identifies people, or --skip-features if none does"
        )
    misspelt = _find_misspelt(store, subjects, {name: found[name] for name in chosen})
    removal = _forget(store, erasure, dict.fromkeys(chosen, set(subjects) - misspelt))
    _remember_keys(erasure, chosen)
    erased = set[str]().union(*(found[name] for name in chosen)) - misspelt
    places = [place for place, one in enumerate(subjects) if one in misspelt]
    paddings = Paddings([one if one not in misspelt else "" for one in subjects])
    keys = (chosen or names) if paddings.codes else ()
    padded = (one for key in keys for one in store.find_entities(key, paddings.codes, exact=True))
    return replace(
        removal,
        gaps=(*removal.gaps, *paddings.describe(padded)),
        counts={"entities": len(erased)},
        found=[place for place, one in enumerate(subjects) if one in erased],
        problem=removal.problem or describe_spelling(places),
        notes=tuple(_describe_keys(chosen, doubtful)),
    )


def _list_synonyms(store: OnlineStore, names: set[str]) -> set[str]:
    """Return every name of the keys that have one of the names."""
    views = store.list_views()
    columns = [
        {key.column for key in one.named_keys if names & {key.name, key.column}} for one in views
    ]
    return {
        key.name
        for view, own in zip(views, columns, strict=True)
        for key in view.named_keys
        if key.column in own
    }


def _find_misspelt(store: OnlineStore, subjects: Sequence[str], found: _Entities) -> set[str]:
    """Return those such as `007` that match an integer key, but not the same subject elsewhere."""
    views, named = store.list_views(), set(subjects)
    return {
        one
        for name, own in found.items()
        if any(view.find_key_type(name) == "integer" for view in views)
        for one in own
        if spell_subject(one, is_integer=True) not in named
    }


def _describe_keys(chosen: set[str], doubtful: str) -> Iterator[str]:
    if chosen:
        yield f"keys that identify subjects: {', '.join(sorted(chosen))}"
    else:
        yield "no key is known to identify people; if one does, pass --key, which fills also use"
    if doubtful:
        yield f"the same number stays as a value of {doubtful}; if that is a person, pass --key"


def _erase_listed(store: OnlineStore, erasure: Erasure, names: set[str]) -> Removal:
    found = {name: store.select_entities(name, erasure.erasures.__contains__) for name in names}
    removal = _forget(store, erasure, found)
    return replace(removal, counts={"entities": len(set[str]().union(*found.values()))})


def _forget(store: OnlineStore, erasure: Erasure, entities: _Entities) -> Removal:
    """Delete the values of each key, also from the store's files."""
    if erasure.dry_run or not entities:
        return Removal()
    wanted = {name: own for name, own in entities.items() if own}
    for name, own in wanted.items():
        store.forget(name, *own)
    if any(store.is_staged(name, *own) for name, own in wanted.items()):
        return Removal(
            problem="an unfinished fill has written a subject, which it will not serve; wait until"
            " it has finished, or for 10 minutes if it was killed"
        )
    try:
        store.backend.purge()
    except StoreError as error:
        if error.code not in _REFUSALS:
            raise
        return Removal(gaps=(_NOT_REWRITTEN,))
    return Removal()


def _recall_keys(erasure: Erasure) -> set[str]:
    """Return the keys of earlier erasures, and the columns that projects name as `subject`."""
    if not erasure.subjects:
        return set(erasure.erasures.entity_keys)
    names = set[str]()
    if choose_installation(erasure.target).has_registry(erasure.workspace):
        from sluice.services.erasure.learners import list_subject_columns  # noqa: PLC0415 - slow

        names = list_subject_columns(erasure)
    # the ledger's part of the receipt has the error
    with suppress(*KNOWN_ERRORS), open_erasure_ledger(erasure) as ledger:
        names |= ledger.read_erasures().entity_keys if ledger else set()
    return names


def _remember_keys(erasure: Erasure, names: set[str]) -> None:
    """Add keys to the erasure list, for later erasures and for a store that has lost its data."""
    if names and not erasure.dry_run:
        with open_erasure_ledger(erasure) as ledger:
            assert ledger is not None, "only a dry run has none"
            ledger.apply_erasures(ErasureList(entity_keys=frozenset(names)))
