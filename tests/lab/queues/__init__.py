"""Members of share groups on stock clients, the requests that set their group up, and the checker of their logs."""
