"""The stage that keeps the flag rate of the champion when the threshold is automatic."""
