"""The settings of the steps that handle subjects, masks and pseudonyms."""

from typing import Final

from sluice_package.schema import ColumnType

from sluice_components.project.config import Project
from sluice_components.project.field_types import Section

KEY_VARIABLE: Final = "SLUICE_PSEUDONYM_KEY"
INDEX_FILE: Final = "subjects"
"""The name of a subject index among step outputs, in a folder of reports, and in MLflow."""
REPORT_KEY: Final = "privacy"
"""The key of a `PrivacyReport` in the metadata of the ingested table and in the lineage."""


class PrivacyPlan(Section):
    """What `ingest` leaves out or replaces."""

    subject: str | None = None
    has_subjects: bool = False
    """Whether the project, a join or a view names a subject column."""
    is_integer: bool = False
    """Whether subjects are numbers, so that `007` in another table is the subject `7`."""
    mask: tuple[str, ...] = ()
    pseudonymize: tuple[str, ...] = ()
    ledgers: tuple[str, ...] = ()
    """The URLs of local ledgers whose erasure lists apply in addition to the default one."""

    @property
    def needs_key(self) -> bool:
        """Whether the key is required. The index of a masked subject would otherwise reveal it."""
        return bool(self.pseudonymize) or self.subject in self.mask


class PrivacyReport(Section):
    """What a lineage records about erasures and pseudonyms."""

    erased_rows: int = 0
    """The rows of all tables that were left out because their subjects are erased."""
    erasure_list: str = ""
    """The version of the erasure list, or empty if the list was empty."""
    key_fingerprint: str = ""
    """Identifies the pseudonym key without revealing it."""


def plan_privacy(project: Project, ledgers: tuple[str, ...] = ()) -> PrivacyPlan | None:
    """Return the plan, or None if the project has no subjects, masks or pseudonyms."""
    if not (project.has_subjects or project.mask or project.pseudonymize):
        return None
    types = {column.name: column.type for column in project.columns}
    return PrivacyPlan(
        subject=project.subject,
        has_subjects=project.has_subjects,
        is_integer=types.get(project.subject or "") is ColumnType.INTEGER,
        mask=project.mask,
        pseudonymize=project.pseudonymize,
        ledgers=ledgers if project.has_subjects else (),
    )
