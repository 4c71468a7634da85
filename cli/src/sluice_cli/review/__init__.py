"""`sluice review`: people label the answers that are worth a look."""
