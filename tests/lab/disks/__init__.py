"""Sweeps that damage the files of real nodes, and then check every answer that a client can get."""
