"""The table of stock clients: each operation, run by each client and checked by another."""
