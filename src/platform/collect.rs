//! Collects into a `BTreeMap` or a `BTreeSet` with less code to compile.
//!
//! `collect` sorts the items before it builds a tree, so it compiles a sorting algorithm again for
//! each type of tree. Keep it for a tree that is large and lives long, because it packs the nodes
//! more tightly.

/// Adds [`CollectTree::collect_tree`] to every iterator.
pub trait CollectTree: Iterator + Sized {
    /// Inserts the items one by one. As with `collect`, the last value of a key wins.
    fn collect_tree<Tree>(self) -> Tree
    where
        Tree: Default + Extend<Self::Item> + IntoIterator<Item = Self::Item>,
    {
        let mut tree = Tree::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectTree for I {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_last_value_of_a_key_wins() {
        let tree: BTreeMap<_, _> = [(2, 'a'), (1, 'b'), (2, 'c')].into_iter().collect_tree();
        assert_eq!(Vec::from_iter(tree), [(1, 'b'), (2, 'c')]);
    }
}
