"""Erases subjects from every store of an installation, for `sluice erase`."""
