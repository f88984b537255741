//! Lists for messages, which name the first few items and count the rest:
//! `a, b, c, d, e and 7 more`.

use std::fmt::{self, Display, Write as _};

/// The most names that one line shows.
const NAMES_MAX: u64 = 5;
/// The most sentences that one message shows.
const SENTENCES_MAX: usize = 10;

/// A list that grows one name at a time, and formats only the names that it shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    shown: String,
    count: u64,
}

impl Listing {
    /// Appends a name.
    pub fn add(&mut self, name: impl Display) {
        if self.count < NAMES_MAX {
            let comma = if self.count == 0 { "" } else { ", " };
            // Writing to a string cannot fail.
            let _ = write!(self.shown, "{comma}{name}");
        }
        self.count += 1;
    }

    /// The number of names, shown or not.
    pub const fn count(&self) -> u64 {
        self.count
    }
}

impl Display for Listing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.shown)?;
        match self.count.saturating_sub(NAMES_MAX) {
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

/// Joins the first names with commas, and counts the rest.
pub fn listed(names: impl IntoIterator<Item: Display>) -> String {
    let mut listing = Listing::default();
    for name in names {
        listing.add(name);
    }
    listing.to_string()
}

/// Joins the first sentences with semicolons, and counts the rest.
pub fn sentences(all: &[String]) -> String {
    if all.len() <= SENTENCES_MAX {
        return all.join("; ");
    }
    let (shown, more) = all.split_at(SENTENCES_MAX);
    format!("{}; and {} more", shown.join("; "), more.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_after_the_fifth_are_counted() {
        assert_eq!(listed(0..0), "");
        assert_eq!(listed(1..=5), "1, 2, 3, 4, 5");
        assert_eq!(listed(1..=7), "1, 2, 3, 4, 5 and 2 more");
    }

    #[test]
    fn sentences_after_the_tenth_are_counted() {
        let all = vec!["a".to_owned(); 11];
        assert_eq!(sentences(&all[..10]), "a; a; a; a; a; a; a; a; a; a");
        assert_eq!(sentences(&all), "a; a; a; a; a; a; a; a; a; a; and 1 more");
    }
}
