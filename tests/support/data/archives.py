"""Archives of files that earlier releases wrote."""

import tarfile
from pathlib import Path


def extract_archive(archive: Path, folder: Path) -> None:
    """Extract a tar archive of this repository into a folder."""
    with tarfile.open(archive) as packed:
        # Debian 12 has Python 3.11.2, which has no extraction filters
        packed.extraction_filter = getattr(tarfile, "data_filter", None)
        packed.extractall(folder)
