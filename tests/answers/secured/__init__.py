"""The requests of principals with different permissions."""
