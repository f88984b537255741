"""The toolchain with which the proofs compile for other systems: Rust from conda-forge, and Zig as the C compiler and linker."""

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
        # The build for ARM needs this to compile the standard library. If only that build had it, the macros would be compiled again.
        "RUSTC_BOOTSTRAP": "1",
    } | ({} if IS_FULL else {"CARGO_PROFILE_RELEASE_OPT_LEVEL": "0", "CARGO_PROFILE_DIST_LTO": "off", "CFLAGS": "-O0 -g0"})
