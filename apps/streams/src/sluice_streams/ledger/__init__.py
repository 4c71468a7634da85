"""The workers that connect topics with the ledger: labels, events and the prediction log."""
