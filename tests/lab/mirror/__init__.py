"""What the proofs of `ottla mirror` share."""
