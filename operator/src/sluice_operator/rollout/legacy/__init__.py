"""The rules and texts of earlier releases, which exist only to replay old records."""
