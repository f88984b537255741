//! The randomness of election timeouts and simulated delays. A seed makes it repeatable.

use std::cell::Cell;
use std::hash::{BuildHasher as _, RandomState};

thread_local! {
    static SEEDED_RNG_STATE: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Makes the jitter of all nodes on this thread repeatable. With `None`, the system provides the
/// randomness.
pub(crate) fn seed_this_thread(seed: Option<u64>) {
    SEEDED_RNG_STATE.set(seed);
}

/// Returns a random number in `0..=max`.
pub(crate) fn random_up_to(max: u64) -> u64 {
    next_random() % max.saturating_add(1)
}

/// Returns a random number between 0 and 1.
pub(crate) fn random_fraction() -> f64 {
    const FRACTION_DENOMINATOR: u32 = 1 << 16;
    let step = u32::try_from(random_up_to(FRACTION_DENOMINATOR.into())).unwrap_or_default();
    f64::from(step) / f64::from(FRACTION_DENOMINATOR)
}

/// Returns a random number. Uses `SplitMix64` if this thread has a seed, and the randomness of
/// `RandomState` otherwise.
fn next_random() -> u64 {
    let Some(seed) = SEEDED_RNG_STATE.get() else {
        return RandomState::new().hash_one(());
    };
    let state = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
    SEEDED_RNG_STATE.set(Some(state));
    let mut z = state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}
