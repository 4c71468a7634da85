"""Lists the datasets and models that had a subject, and erases it from stored tables."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path

from sluice_base.masking import hide_passwords
from sluice_components.privacy.catalog import EXPERIMENT, list_indexes
from sluice_components.privacy.index import IndexHeader
from sluice_components.privacy.plan import KEY_VARIABLE
from sluice_components.registry_file import RegistryFile
from sluice_kube.errors import ClusterError
from sluice_package.atomic_write import write_atomically
from sluice_package.subjects import spell_subject

from sluice.services.erasure.receipt import Erasure, Removal, describe_spelling, hide_subjects
from sluice.services.erasure.subject_search import SubjectSearch
from sluice.services.impact.inventory import Inventory, take_model_inventory
from sluice.services.impact.models import Model
from sluice.services.installation.choice import choose_installation
from sluice.services.installation.registry import Registry
from sluice.services.installation.registry_access import open_registry

_MAX_NAMED = 5


@dataclass(slots=True)
class _Datasets:
    """The indexed datasets, each by its digest."""

    headers: list[IndexHeader] = field(default_factory=list)
    affected: dict[str, str] = field(default_factory=dict)
    """The description of each that had a subject."""
    searched: set[str] = field(default_factory=set)
    problem: str = ""


def find_learners(erasure: Erasure) -> Removal | None:
    """List what learned from the subjects, and erase them from the tables of `sluice.train`."""
    target = erasure.target
    if not _has_registry(erasure):
        return None
    search = SubjectSearch(erasure.subjects)
    try:
        with open_registry(target, erasure.workspace, None) as registry:
            datasets = _search_datasets(registry, search, erasure)
            inventory = take_model_inventory(target, erasure.workspace, registry.uri)
    except ClusterError as error:
        if error.code != "ComponentNotInstalled":
            raise
        return None
    models = [one for one in inventory.models.values() if one.dataset in datasets.affected]
    unknown = [one.uri for one in inventory.models.values() if one.dataset not in datasets.searched]
    problems = (datasets.problem, search.describe_missing_key(), describe_spelling(search.misspelt))
    sources = (hide_subjects(one, erasure) for one in datasets.affected.values())
    rows, stored = _erase_tables(erasure, datasets.headers)
    return Removal(
        counts={"stored_rows": rows},
        found=search.found | stored,
        problem="; ".join(filter(None, problems)),
        gaps=tuple(sorted(search.gaps)),
        notes=(
            *(hide_subjects(one, erasure) for one in inventory.gaps),
            *_describe_unknown(unknown, datasets, bool(models)),
        ),
        lacks_index=bool(unknown),
        affected=(*sources, *(_describe_model(m, inventory) for m in models)),
    )


def list_subject_columns(erasure: Erasure) -> set[str]:
    """Return the subject columns of each project's latest dataset."""
    # `find_learners` reports the errors, which differ for each store
    with suppress(Exception):
        if _has_registry(erasure):
            with open_registry(erasure.target, erasure.workspace, None) as registry:
                return _read_subject_columns(registry)
    return set()


def _read_subject_columns(registry: Registry) -> set[str]:
    if _lacks_indexes(registry):
        return set()
    client = registry.connect()
    latest = {one.project: one for one in list_indexes(client)}.values()
    return {name for one in latest for name in one.read(client).header.columns}


def _has_registry(erasure: Erasure) -> bool:
    return choose_installation(erasure.target).has_registry(erasure.workspace)


def _lacks_indexes(registry: Registry) -> bool:
    return RegistryFile(registry.uri).lacks_experiment(EXPERIMENT)


def _search_datasets(registry: Registry, search: SubjectSearch, erasure: Erasure) -> _Datasets:
    if _lacks_indexes(registry):
        return _Datasets()
    client, datasets = registry.connect(), _Datasets()
    try:
        indexes = list(list_indexes(client))
    except Exception as error:  # noqa: BLE001 - each store raises its own errors
        cause = hide_subjects(hide_passwords(str(error)), erasure)
        return _Datasets(problem=f"cannot list the subject indexes: {cause}")
    for stored in indexes:
        try:
            index = stored.read(client)
        except Exception as error:  # noqa: BLE001 - each artifact store raises its own errors
            datasets.problem = (
                f"cannot read the subject index in the MLflow run {stored.run}"
                f" ({type(error).__name__}); restore the artifact store, or delete that run"
            )
            continue
        header, found = index.header, search.test(index)
        datasets.headers.append(header)
        if found is not None:
            datasets.searched.add(header.dataset)
        if found:
            datasets.affected[header.dataset] = (
                f"dataset {header.dataset[:19]} of {stored.project}, from"
                f" {hide_passwords(', '.join(header.sources))}"
            )
    return datasets


def _describe_model(model: Model, inventory: Inventory) -> str:
    roles = [
        f"{name} ({role})"
        for name, served in inventory.served.items()
        for role, one in served.items()
        if one.uri == model.uri
    ]
    aliases = "".join(f" @{alias}" for alias in model.aliases)
    state = f"deployed as {', '.join(roles)}" if roles else "not deployed"
    if not roles and inventory.gaps:
        state = "not known to be deployed"
    return f"{model.uri}{aliases}, {state}"


def _describe_unknown(uris: Sequence[str], datasets: _Datasets, has_models: bool) -> Iterator[str]:
    if has_models:
        yield "an erasure does not change a trained model; train and deploy a new version"
    if uris:
        more = f" and {len(uris) - _MAX_NAMED:,} more" if uris[_MAX_NAMED:] else ""
        has_other_key = any(one.dataset not in datasets.searched for one in datasets.headers)
        reason = f" that {KEY_VARIABLE} opens" if has_other_key else ""
        yield (
            f"not searched for {', '.join(uris[:_MAX_NAMED])}{more}, because there is no"
            f" subject index{reason}"
        )


def _erase_tables(erasure: Erasure, headers: Iterable[IndexHeader]) -> tuple[int, set[int]]:
    """Erase from the copies of DataFrames. Return the row count and the subjects' positions."""
    columns = {name: header.is_integer for header in headers for name in header.columns}
    rows, found = 0, set[str]()
    for file in sorted((erasure.workspace / "data").glob("*.parquet")):
        erased = _erase_table(file, columns, erasure)
        rows, found = rows + len(erased), found.union(erased)
    return rows, {place for place, subject in enumerate(erasure.subjects) if subject in found}


def _erase_table(file: Path, columns: Mapping[str, bool], erasure: Erasure) -> list[str]:
    """Return the subject of each row that is removed."""
    import pyarrow as pa  # noqa: PLC0415 - slow to import
    import pyarrow.parquet as pq  # noqa: PLC0415
    from sluice_components.privacy.screen import ErasedRows  # noqa: PLC0415

    if not (names := columns.keys() & pq.read_schema(file).names):
        return []
    table, erased = pq.read_table(file), list[str]()
    for name in names:
        is_erased = ErasedRows(erasure.erasures, columns[name]).find(table[name])
        texts = table[name].filter(pa.array(is_erased)).cast(pa.large_string()).to_pylist()
        erased += (spell_subject(one, is_integer=columns[name]) for one in texts)
        table = table.filter(pa.array(~is_erased))
    if erased and not erasure.dry_run:
        content = pa.BufferOutputStream()
        pq.write_table(table, content)
        write_atomically(file, content.getvalue().to_pybytes())
    return erased
