"""The toolchain with which the proofs compile for other systems: Rust from conda-forge, and Zig as the C compiler and linker.

It needs no access to rustup's servers. Its compiler is older than the one that ottla requires, so these proofs check the code for other
systems, and not the compiler of a release.
"""

import os

from lab import ROOT, TARGET, WORK
from lab.binaries import environment
from lab.install import conda, venv
from lab.proof import IS_FULL

RUST = "1.96.0"
BUILDS = TARGET.resolve() / "cross"


def toolchain() -> dict[str, str]:
    """Installs the toolchain, and returns the environment that selects it. Only the full size optimises all crates."""
    conda("cross-rust", *(f"{name}={RUST}" for name in ("rust", "rust-src", "rust-std-aarch64-apple-darwin")))
    zig = venv("zig", ROOT / "docs/deploy/archives.requirements").parent
    return environment() | {
        "PATH": f"{zig}:{WORK}/cross-rust/bin:{os.environ['PATH']}",
        "CARGO_TARGET_DIR": str(BUILDS),
        # older-rustc needs this, and so does the build of the standard library for ARM.
        "RUSTC_BOOTSTRAP": "1",
        "RUSTC_WORKSPACE_WRAPPER": str(ROOT / "tests/lab/older-rustc"),
    } | ({} if IS_FULL else {"CARGO_PROFILE_RELEASE_OPT_LEVEL": "0", "CARGO_PROFILE_DIST_LTO": "off", "CFLAGS": "-O0 -g0"})
