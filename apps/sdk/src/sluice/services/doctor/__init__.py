"""`sluice doctor`: diagnose an installation and suggest commands to fix it."""
