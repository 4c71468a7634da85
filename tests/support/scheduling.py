"""Distribute tests over xdist workers so that expensive fixtures are set up only once."""

from xdist.scheduler import LoadScopeScheduling

SHARED_FOLDERS = (
    "tests/contracts/engine/",
    "tests/contracts/evidence/",
    "tests/contracts/serving/",
    "tests/pipelines/",
)
"""Folders whose files share servers or a trained project."""


class FileScheduling(LoadScopeScheduling):
    """Sends each file, and each of `SHARED_FOLDERS` as a whole, to one worker."""

    def _split_scope(self, nodeid: str) -> str:
        file = nodeid.partition("::")[0]
        return next((folder for folder in SHARED_FOLDERS if file.startswith(folder)), file)
