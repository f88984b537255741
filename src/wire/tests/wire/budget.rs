//! W1: decoding reserves no more than the budget of its input, counted by the allocator.
#![allow(
    unsafe_code,
    reason = "an allocator that counts has to be an allocator"
)]

use std::{
    alloc::{GlobalAlloc, Layout, System},
    cell::Cell,
};

use ottla_wire::{api::ApiKey, reader::Reader};
use proptest::{collection::vec, prelude::*};

use crate::dispatch::{self, decode};
use crate::every::{self, cases};

thread_local! {
    /// Bytes that this thread has asked for; what it gives back is not subtracted.
    static ALLOCATED: Cell<usize> = const { Cell::new(0) };
}

struct Counting;

#[global_allocator]
static ALLOCATOR: Counting = Counting;

// SAFETY: every call is passed on to the system's allocator as it came.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.with(|allocated| allocated.set(allocated.get().saturating_add(layout.size())));
        // SAFETY: the caller's promises are passed on.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, block: *mut u8, layout: Layout) {
        // SAFETY: the caller's promises are passed on.
        unsafe { System.dealloc(block, layout) }
    }

    unsafe fn realloc(&self, block: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        ALLOCATED.with(|allocated| allocated.set(allocated.get().saturating_add(size)));
        // SAFETY: the caller's promises are passed on.
        unsafe { System.realloc(block, layout, size) }
    }
}

/// What `decode` asks the allocator for.
fn allocated_by(case: &every::Case, bytes: &[u8]) -> usize {
    let before = ALLOCATED.get();
    let _ = decode(case.subject, case.version, bytes);
    ALLOCATED.get() - before
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn decoding_stays_within_its_budget(
        choices in vec(any::<u8>(), 0..300),
        at in any::<prop::sample::Index>(),
        lie in prop::sample::select(vec![
            &[0xff, 0xff, 0xff, 0x7f][..], &[0, 0, 0x10, 0], &[0x7f, 0xff, 0xff, 0xff], &[0x7f],
        ]),
        padding in 0_usize..20_000,
    ) {
        for case in cases() {
            let mut bytes = case.random(&choices);
            // A lie about some length, in front of enough bytes to make it credible.
            let at = at.index(bytes.len().max(1));
            for (slot, byte) in bytes.iter_mut().skip(at).zip(lie) {
                *slot = *byte;
            }
            bytes.resize(bytes.len() + padding, 0);
            let budget = Reader::budget_of(bytes.len());
            let allocated = allocated_by(&case, &bytes);
            prop_assert!(allocated <= budget, "{case}: {allocated} of {budget}");
        }
    }

    #[test]
    fn bytes_without_sense_stay_within_the_budget(byte in any::<u8>(), length in 0_usize..100_000) {
        let bytes = vec![byte; length];
        for case in cases() {
            let budget = Reader::budget_of(bytes.len());
            let allocated = allocated_by(&case, &bytes);
            prop_assert!(allocated <= budget, "{case}: {allocated} of {budget}");
        }
    }
}

/// The allocator counts: this request's two topics are one array.
#[test]
fn an_honest_array_is_counted() {
    let case = metadata_v0();
    let allocated = allocated_by(&case, &[0, 0, 0, 2, 0, 1, b'a', 0, 1, b'b']);
    assert!((2 * 40..=128).contains(&allocated), "{allocated}");
}

/// A string that is not UTF-8 is copied, at up to three times its size. Beside an array that has
/// used the budget up, that is too much.
#[test]
fn copied_strings_are_paid_out_of_the_budget() {
    let case = metadata_v0();
    for topics in [1_u32, 5_000, 7_000] {
        let bytes = [
            &topics.to_be_bytes()[..],
            &[0x7f, 0xff],
            &vec![0xff; 0x7fff],
        ]
        .concat();
        let allocated = allocated_by(&case, &bytes);
        let budget = Reader::budget_of(bytes.len());
        assert!(
            allocated <= budget,
            "{topics} topics: {allocated} of {budget}"
        );
    }
}

fn metadata_v0() -> every::Case {
    let metadata = dispatch::Subject::request(ApiKey::Metadata);
    let is_it = |case: &every::Case| case.subject == metadata && case.version == 0;
    cases().find(is_it).unwrap()
}
