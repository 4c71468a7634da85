"""A ledger that joins predictions with delayed labels."""
