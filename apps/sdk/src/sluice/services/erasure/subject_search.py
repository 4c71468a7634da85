"""Tests subject indexes for the subjects of an erasure."""

from collections.abc import Sequence
from dataclasses import dataclass, field

from sluice_components.credentials import find_secret
from sluice_components.privacy.index import SubjectIndex
from sluice_components.privacy.keys import derive_index_key, fingerprint_key, read_key
from sluice_components.privacy.plan import KEY_VARIABLE
from sluice_package.subjects import spell_subject

from sluice.services.erasure.paddings import Paddings


@dataclass(slots=True)
class SubjectSearch:
    """Collects the results for many indexes."""

    subjects: Sequence[str] = field(repr=False)
    found: set[int] = field(default_factory=set)
    """The positions of the subjects that some index has."""
    lacks_key: bool = False
    misspelt: set[int] = field(default_factory=set)
    """The positions of found subjects that training would not recognize on the erasure list."""
    gaps: set[str] = field(default_factory=set)

    def test(self, index: SubjectIndex) -> bool | None:
        """Return whether the index has any subject, or None if its key is not available."""
        key = b""
        if fingerprint := index.header.key_fingerprint:
            key = read_key() if find_secret(KEY_VARIABLE) else b""
            self.lacks_key |= not key
            if fingerprint_key(key) != fingerprint:
                return None
        places, is_integer = (
            index.find(self.subjects, derive_index_key(key)),
            index.header.is_integer,
        )
        if not is_integer and (paddings := Paddings(self.subjects)).codes:
            padded = index.find(paddings.codes, derive_index_key(key))
            self.gaps.update(paddings.describe(paddings.codes[one] for one in padded))
        self.found.update(places)
        for place in places:
            if spell_subject(self.subjects[place], is_integer=is_integer) not in self.subjects:
                self.misspelt.add(place)
        return bool(places)

    def describe_missing_key(self) -> str:
        """Return the problem if an index could not be tested for lack of a key."""
        remedy = f"a project has pseudonyms, so it cannot be searched; set {KEY_VARIABLE}"
        return remedy if self.lacks_key else ""
