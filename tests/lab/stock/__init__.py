"""Stock clients beside the scenarios of `ottla-fault`. tests/README.md describes what they do and how they are judged."""
