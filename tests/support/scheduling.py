"""Distribute tests over xdist workers so that expensive fixtures are set up only once."""

import re

from xdist.scheduler import LoadScopeScheduling
from xdist.workermanage import WorkerController

SPARK = "tests/contracts/spark/"
SHARED_FOLDERS = (
    "tests/contracts/engine/",
    "tests/contracts/evidence/",
    "tests/contracts/serving/",
    "tests/pipelines/",
    SPARK,
)
"""Folders whose files share servers or a trained project."""
INSTALLING_FILES = ("tests/e2e/test_stack.py", "tests/e2e/test_backends.py")
"""Each empties the same namespace of the node, so they cannot run at the same time."""


class FileScheduling(LoadScopeScheduling):
    """Sends each file, and each of `SHARED_FOLDERS` as a whole, to one worker."""

    def _split_scope(self, nodeid: str) -> str:
        file = nodeid.partition("::")[0]
        if re.search(
            r"[\[-]spark[\]-]", nodeid
        ):  # a contract test with this parameter uses the same cluster
            return SPARK
        if file in INSTALLING_FILES:
            return INSTALLING_FILES[0]
        return next((folder for folder in SHARED_FOLDERS if file.startswith(folder)), file)

    def _assign_work_unit(self, node: WorkerController) -> None:
        # the folders take longest, so they start first and no worker is left alone at the end
        for folder in () if self.config.option.variants else SHARED_FOLDERS:  # CI orders variants
            if folder in self.workqueue:
                self.workqueue.move_to_end(folder, last=False)
        super()._assign_work_unit(node)
