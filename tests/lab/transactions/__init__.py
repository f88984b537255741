"""What the proofs of transactions share: applications under faults, and producers that are driven one call at a time."""
