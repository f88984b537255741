"""The requests of the transaction APIs."""
