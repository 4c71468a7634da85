"""What the sources hold, as one digest: by it, a cache knows whether `ingest` has to run.

What `ingest` reads is cached under that digest, so it checks that the files still hold the same.
Their own digests reach it behind the fingerprint, or on one machine beside the snapshots.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Final
from uuid import uuid4

from sluice_components.environment import digest_json, environment, source_digest
from sluice_components.errors import ComponentError, SourceError
from sluice_components.ingest.open_source import is_stored, open_files, watch_files
from sluice_components.ingest.snapshot import keep_note, keep_snapshots, read_note
from sluice_components.parameter import unpack
from sluice_components.project.config import Source
from sluice_components.table.file import TableFile

_UNREADABLE: Final = "unreadable:"


@keep_snapshots()
def content_digests(base: Path | str, sources: Sequence[str | Source]) -> dict[str, str]:
    """sha256 of each source by its path and query.

    One that cannot be read now has another digest each time: it may be back before `ingest` runs,
    and what that finds then belongs to no state that was seen here.
    """
    known = [Source(path=source) if isinstance(source, str) else source for source in sources]
    digests = {_name_source(source): _digest_source(base, source) for source in known}
    for name, digest in digests.items():
        keep_note(name, digest)
    return digests


def fingerprint_plain(base: str, sources: list[Any]) -> str:
    """Digest of the sources, of our code and of what is installed: all that an outcome hangs on.

    The digest of each source follows, parted by commas.

    Args:
        base: Where relative sources lie.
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
    """Until the block ends, files must hold what they held when their digests were taken.

    Databases and servers are not compared: one that is in use never gives the same twice.

    Args:
        base: Where relative sources lie.
        sources: In the order in which `fingerprint_plain` had them.
        content: What that returned, if it has run.

    Raises:
        SourceError: They have changed.
    """
    with keep_snapshots(), ExitStack() as watched:
        digests = content.split(",")[1:] or [read_note(_name_source(one)) for one in sources]
        for source, digest in zip(sources, digests, strict=True):
            if not digest or digest.startswith(_UNREADABLE) or not is_stored(base, source):
                continue
            if _digest_files(watched.enter_context(watch_files(base, source))) != digest:
                raise SourceError(
                    f"{source.title}: the data have changed since this run began; wait until they "
                    "are written, and train again",
                    code="SourceChanged",
                )
        yield


def _name_source(source: Source) -> str:
    return " ".join(filter(None, (source.path, source.query)))


def _digest_source(base: Path | str, source: Source) -> str:
    try:
        return _digest_files(open_files(base, source))
    except (OSError, ComponentError):
        # `ingest` reports it in the words of the project file
        return f"{_UNREADABLE}{uuid4()}"


def _digest_files(files: Sequence[TableFile]) -> str:
    if len(files) == 1:
        return files[0].digest()
    return digest_json({file.name.rpartition("/")[2]: file.digest() for file in files})
