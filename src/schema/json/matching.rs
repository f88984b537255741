//! Pairs the branches of two combined schemas, each branch at most once.

/// Gives each item its own partner among `many`, or returns an item that is left without one.
///
/// `likely` has the candidate to try first for each item. `fits` returns `None` to stop the search.
pub(super) fn unmatched(
    likely: &[usize],
    many: usize,
    fits: &mut dyn FnMut(usize, usize) -> Option<bool>,
) -> Option<usize> {
    let few = likely.len();
    let mut owners = vec![None; many];
    let mut partners = vec![None; few];
    // For each candidate: the search that last reached it, and the item from which it did.
    let mut reached = vec![(usize::MAX, 0); many];
    (0..few).find(|&start| {
        let mut displaced = vec![start];
        while let Some(item) = displaced.pop() {
            for candidate in (likely[item]..many).chain(0..likely[item]) {
                let Some(fits) = fits(item, candidate) else {
                    return true;
                };
                if !fits || reached[candidate].0 == start {
                    continue;
                }
                reached[candidate] = (start, item);
                if let Some(owner) = owners[candidate] {
                    displaced.push(owner);
                    continue;
                }
                let mut free = Some(candidate);
                while let Some(candidate) = free {
                    let item = reached[candidate].1;
                    owners[candidate] = Some(item);
                    free = partners[item].replace(candidate);
                }
                return false;
            }
        }
        true
    })
}
