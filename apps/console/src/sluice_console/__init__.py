"""The web console of Sluice."""
