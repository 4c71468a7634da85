"""Clients for the console: a real browser, and plain HTTP."""
