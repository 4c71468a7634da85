"""Lists, fills and maintains the feature views in the online store."""
