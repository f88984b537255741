"""Shows a node a container's memory limit. The kernel does not enforce it, so a proof measures the node's peak memory."""


def limited_to(mib: int) -> list[str]:
    """The start of a command that imitates the files of both versions of the control groups, in a mount namespace. It needs root."""
    script = f"""
        mount -t tmpfs limits /sys/fs/cgroup
        mkdir /sys/fs/cgroup/memory
        echo {mib << 20} >/sys/fs/cgroup/memory.max
        echo {mib << 20} >/sys/fs/cgroup/memory/memory.limit_in_bytes
        exec "$@"
    """
    return ["unshare", "--mount", "sh", "-ec", script, "sh"]
