"""What the proofs of the schema registry share."""
