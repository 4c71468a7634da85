"""Feature views: their definition, their SQL, and the online store."""
