"""Compute one digest of all sources, which the cache uses to decide whether `ingest` runs.

The output of `ingest` is cached under that digest, so `ingest` checks that the files are unchanged.
It receives each source's digest after the fingerprint or, locally, in the snapshot folder.
The digest of a table with versions ends with `@` and the version, which `ingest` then reads.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from sluice_components.environment import digest_json, environment, source_digest
from sluice_components.errors import ComponentError, SourceError
from sluice_components.ingest.open_source import digest_files, watch_files
from sluice_components.ingest.snapshot import keep_note, keep_snapshots, read_note
from sluice_components.ingest.source_kind import find_kind, list_source
from sluice_components.parameter import unpack
from sluice_components.project.source import Source, SourceKind

_UNREADABLE: Final = "unreadable:"


@keep_snapshots()
def content_digests(base: Path | str, sources: Sequence[str | Source]) -> dict[str, str]:
    """Return the SHA-256 of each source, keyed by its path and query.

    An unreadable source gets a new digest every time. It may become available before `ingest` runs,
    and the data read then would not match any state seen here.
    """
    known = [Source(path=source) if isinstance(source, str) else source for source in sources]
    digests = {_name_source(source): _digest_source(base, source) for source in known}
    for name, digest in digests.items():
        keep_note(name, digest)
    return digests


def fingerprint_plain(base: str, sources: list[Any]) -> str:
    """Return a digest of everything that affects a result: sources, code and environment.

    The digest of each source follows, separated by commas.

    Args:
        base: The base location for relative source paths.
        sources: A path for each file, and the whole section for each source of another kind.
    """
    known = [
        Source.model_validate(s) if isinstance(s, dict) else Source(path=s) for s in unpack(sources)
    ]
    digests = content_digests(base, known)
    whole = digest_json(
        {"sources": digests, "code": source_digest(), "environment": environment()["digest"]}
    )
    return ",".join([whole, *(digests[_name_source(source)] for source in known)])


@contextmanager
def require_unchanged(base: Path | str, sources: Sequence[Source], content: str) -> Iterator[None]:
    """Require the source files to match their recorded digests until the block ends.

    Databases and HTTP servers are not checked, because live ones never return the same data twice.

    Args:
        base: The base location for relative source paths.
        sources: The sources, in the order in which `fingerprint_plain` received them.
        content: The result of `fingerprint_plain`, if it has run.

    Raises:
        SourceError: The files have changed.
    """
    with keep_snapshots(), ExitStack() as watched:
        digests = content.split(",")[1:] or [read_note(_name_source(one)) for one in sources]
        for source, digest in zip(sources, digests, strict=True):
            expected, _, version = digest.partition("@")
            if not digest or digest.startswith(_UNREADABLE):
                continue
            if version:
                list_source(base, source, version)
            elif find_kind(base, source) in {SourceKind.DATABASE, SourceKind.HTTP}:
                continue
            if digest_files(watched.enter_context(watch_files(base, source))) != expected:
                raise SourceError(
                    f"{source.title}: the data changed after this run started",
                    hint="wait until it is completely written, and train again",
                    code="SourceChanged",
                )
        yield


def _name_source(source: Source) -> str:
    if source.version is not None or source.is_named_elsewhere or source.is_topic:
        return source.title
    return " ".join(filter(None, (source.path, source.query)))


def _digest_source(base: Path | str, source: Source) -> str:
    try:
        listing = list_source(base, source)
        return "@".join(filter(None, (digest_files(listing.files), listing.version)))
    except (OSError, ComponentError):
        # `ingest` reports the error in terms of the project file.
        return f"{_UNREADABLE}{uuid4()}"
