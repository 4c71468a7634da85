"""Compares responses through Sluice with those of a team's own server."""
