"""Submits labels and events, and exports the rows of the ledger."""
