"""Ledger backends, rows and files of earlier versions."""
