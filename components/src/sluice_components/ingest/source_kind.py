"""Find the kind of a source, and call the module of that kind. It is imported only if needed."""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import Final

from pyarrow.fs import FileType

from sluice_components.errors import SourceError
from sluice_components.ingest.folder_tree import FolderTree, require_utf8_path
from sluice_components.ingest.listing import Listing
from sluice_components.ingest.snapshot import keep_snapshots, keep_value
from sluice_components.ingest.source_file import join_address
from sluice_components.ingest.stores import find_store, is_in_store, refuse_missing_extra
from sluice_components.ingest.table_log import name_format
from sluice_components.project.source import Source, SourceKind
from sluice_components.table.topic_file import TopicFile

_allows_empty: Final = ContextVar("allows_empty", default=False)


def find_kind(base: Path | str, source: Source) -> SourceKind:
    """Return the stated kind, or infer it from the other keys and from what is at the path.

    Raises:
        StoreUnavailableError: The object store is unavailable.
    """
    address = _locate(base, source)
    if (kind := source.stated_kind or SourceKind.from_path(address)) is not None:
        return kind
    if source.query is not None or not is_in_store(address):
        return SourceKind.DATABASE
    if source.version is not None and Path(f"{address.rstrip('/')}.dvc").is_file():
        return SourceKind.DVC
    return _inspect_folder(address)


def state_kind(base: Path | str, source: Source) -> Source:
    """Return the source with its `kind` if it has versions, for a new project file."""
    kind = find_kind(base, source)
    return source.model_copy(update={"kind": kind}) if kind.has_versions else source


def list_source(base: Path | str, source: Source, version: str = "") -> Listing:
    """Return a source's files. The first call in a `keep_snapshots` block pins its version.

    Args:
        base: The location that a relative path starts at.
        source: The source.
        version: The version to pin, instead of the stated or the latest one.

    Raises:
        SourceError: The source or its version does not exist, or a file is empty.
        StoreUnavailableError: Its server is unavailable.
    """
    kind, address = find_kind(base, source), _locate(base, source)
    if kind.has_versions:
        pinned = source.model_copy(update={"version": version}) if version else source
        asked = [kind, address, source.location, source.max_unpacked]
        return keep_value(asked, partial(_list_files, kind, address, pinned))
    if not version and source.version is None:
        return _list_files(kind, address, source)
    if kind is SourceKind.FILES:
        _list_files(kind, address, source)  # reports a missing file
    raise SourceError(
        f"{source.title}: version {version or source.version} cannot be read, because this is not"
        " a Delta or Iceberg table",
        hint="correct `path`, remove `version`, or set `kind: dvc`",
        code="UnknownTableVersion",
    )


def find_versions(base: Path | str, sources: Iterable[Source]) -> dict[str, str]:
    """Return the pinned version of each source that has versions, by its title.

    The version of a topic that has been read includes the number of its records.
    """
    versioned = (source for source in sources if find_kind(base, source).has_versions)
    return {source.title: _complete_version(list_source(base, source)) for source in versioned}


def _complete_version(listing: Listing) -> str:
    file = listing.files[0]
    report = file.read_report() if isinstance(file, TopicFile) else {}
    return str(report.get("version", listing.version))


@contextmanager
def pin_versions(
    base: Path | str, sources: Iterable[Source], versions: Mapping[str, str]
) -> Iterator[None]:
    """Read the sources at the versions that `find_versions` returned, until the block ends.

    Raises:
        SourceError: A version can no longer be read.
    """
    with keep_snapshots():
        for source in sources:
            if source.title in versions:
                list_source(base, source, versions[source.title])
        yield


@contextmanager
def allow_empty_files() -> Iterator[None]:
    """List files of 0 bytes like any others, until the block ends."""
    token = _allows_empty.set(True)
    try:
        yield
    finally:
        _allows_empty.reset(token)


def _list_files(kind: SourceKind, address: str, source: Source) -> Listing:
    try:
        module = import_module(f"sluice_components.ingest.kinds.{kind}")
    except ModuleNotFoundError as error:
        raise refuse_missing_extra(source.title, kind, error) from error
    listing: Listing = module.list_table(address, source)
    for file in listing.files:
        if file.size == 0 and not _allows_empty.get():
            raise SourceError(
                f"{file.name}: the file is empty",
                hint="export it again, or set `path` to another file",
                code="EmptyFile",
            )
    return listing


def _locate(base: Path | str, source: Source) -> str:
    return source.path if source.is_named_elsewhere else join_address(base, source.path)


def _inspect_folder(address: str) -> SourceKind:
    require_utf8_path(address)
    store = find_store(address)
    with store.explain_errors(address):
        if store.inspect(address).type is not FileType.Directory:
            return SourceKind.FILES
        name = name_format(FolderTree(store.system), store.to_path(address).rstrip("/"))
    return SourceKind.from_log(name) or SourceKind.FILES
