"""`sluice review`: manually label the predictions that were selected for review."""
