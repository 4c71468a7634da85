"""The installation that an operation acts on, and access to its objects, ledger and registry."""
