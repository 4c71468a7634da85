"""Reports codes such as 0007 when 7 is erased. Only the user knows whether they are one person."""

from collections.abc import Iterable, Sequence

from sluice_package.subjects import list_paddings


class Paddings:
    """The codes that differ from a subject only in leading zeros, and are not subjects too."""

    def __init__(self, subjects: Sequence[str]) -> None:
        self._numbers = {c: n for n, one in enumerate(subjects, 1) for c in list_paddings(one)}
        self.codes = sorted(self._numbers.keys() - set(subjects))

    def describe(self, found: Iterable[str]) -> tuple[str, ...]:
        """Return a gap for each code that a store has."""
        return tuple(
            f"an ID of length {width} differs from subject {number} only in leading zeros; if it is"
            " the same person, erase that spelling too"
            for number, width in sorted({(self._numbers[one], len(one)) for one in found})
        )
