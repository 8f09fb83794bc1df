//! An ordered map whose clones share their nodes. A write copies only the shared nodes on its path.
//!
//! It is a B+ tree that drops empty nodes and never merges others. Its height is logarithmic in the number of insertions.

use std::fmt;
use std::slice;
use std::sync::Arc;

const NODE_ENTRIES_MAX: usize = 32;

#[derive(Clone)]
pub(super) struct Tree<K, V>(Arc<Node<K, V>>);

#[derive(Clone)]
enum Node<K, V> {
    /// Empty only at the root.
    Leaf(Vec<(K, V)>),
    /// Never empty. A child holds the keys from its own key up to the next child's. The first child also holds all
    /// lower keys.
    Inner(Vec<(K, Tree<K, V>)>),
}

impl<K, V> Default for Tree<K, V> {
    fn default() -> Self {
        Tree(Arc::new(Node::Leaf(Vec::new())))
    }
}

impl<K: Ord + Clone, V: Clone> Tree<K, V> {
    pub fn get(&self, key: &K) -> Option<&V> {
        match &*self.0 {
            Node::Leaf(entries) => search(entries, key).ok().map(|at| &entries[at].1),
            Node::Inner(children) => children[child_for(children, key)].1.get(key),
        }
    }

    pub fn insert(&mut self, key: K, value: V) {
        if let Some(upper) = self.insert_and_split(key, value) {
            // The key of a first child is never compared, so any will do.
            let lower = (upper.0.clone(), self.clone());
            self.0 = Arc::new(Node::Inner(vec![lower, upper]));
        }
    }

    fn insert_and_split(&mut self, key: K, value: V) -> Option<(K, Self)> {
        match Arc::make_mut(&mut self.0) {
            Node::Leaf(entries) => {
                match search(entries, &key) {
                    Ok(at) => entries[at].1 = value,
                    Err(at) => entries.insert(at, (key, value)),
                }
                split(entries, Node::Leaf)
            }
            Node::Inner(children) => {
                let at = child_for(children, &key);
                let upper = children[at].1.insert_and_split(key, value)?;
                children.insert(at + 1, upper);
                split(children, Node::Inner)
            }
        }
    }

    pub fn remove(&mut self, key: &K) -> Option<V> {
        match Arc::make_mut(&mut self.0) {
            Node::Leaf(entries) => search(entries, key).ok().map(|at| entries.remove(at).1),
            Node::Inner(children) => {
                let at = child_for(children, key);
                let removed = children[at].1.remove(key);
                if children[at].1.is_empty() {
                    children.remove(at);
                }
                if children.is_empty() {
                    *self = Tree::default();
                }
                removed
            }
        }
    }

    /// The entries from `first` on, ascending.
    pub fn iter_from<'a>(&'a self, first: &K) -> Iter<'a, K, V> {
        let mut iter = Iter { path: Vec::new(), leaf: [].iter() };
        iter.descend(self, |key| key < first);
        iter
    }
}

impl<K, V> Tree<K, V> {
    pub fn is_empty(&self) -> bool {
        matches!(&*self.0, Node::Leaf(entries) if entries.is_empty())
    }

    /// Whether one is a clone of the other, and neither has been written since.
    pub fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// All entries, ascending.
    pub fn iter(&self) -> Iter<'_, K, V> {
        let mut iter = Iter { path: Vec::new(), leaf: [].iter() };
        iter.descend(self, |_| false);
        iter
    }
}

fn search<K: Ord, V>(entries: &[(K, V)], key: &K) -> Result<usize, usize> {
    entries.binary_search_by(|(other, _)| other.cmp(key))
}

fn child_for<K: Ord, T>(children: &[(K, T)], key: &K) -> usize {
    children[1..].partition_point(|(first, _)| first <= key)
}

/// Moves the upper half of a full node to a new one, and returns that with its first key.
fn split<K: Clone, T, V>(
    entries: &mut Vec<(K, T)>,
    node: impl FnOnce(Vec<(K, T)>) -> Node<K, V>,
) -> Option<(K, Tree<K, V>)> {
    (entries.len() == NODE_ENTRIES_MAX).then(|| {
        let upper = entries.split_off(NODE_ENTRIES_MAX / 2);
        entries.shrink_to_fit();
        (upper[0].0.clone(), Tree(Arc::new(node(upper))))
    })
}

pub(super) struct Iter<'a, K, V> {
    /// The unvisited children of each inner node above the leaf.
    path: Vec<slice::Iter<'a, (K, Tree<K, V>)>>,
    leaf: slice::Iter<'a, (K, V)>,
}

impl<'a, K, V> Iter<'a, K, V> {
    fn descend(&mut self, tree: &'a Tree<K, V>, is_skipped: impl Fn(&K) -> bool) {
        match &*tree.0 {
            Node::Leaf(entries) => self.leaf = entries[entries.partition_point(|(key, _)| is_skipped(key))..].iter(),
            Node::Inner(children) => {
                let at = children[1..].partition_point(|(first, _)| is_skipped(first));
                self.path.push(children[at + 1..].iter());
                self.descend(&children[at].1, is_skipped);
            }
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.leaf.next() {
                return Some((key, value));
            }
            match self.path.last_mut()?.next() {
                Some((_, child)) => self.descend(child, |_| false),
                None => _ = self.path.pop(),
            }
        }
    }
}

/// Compares the entries, because the shape depends on the order of the writes.
impl<K: PartialEq, V: PartialEq> PartialEq for Tree<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.is_same(other) || self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for Tree<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Tree<K, V> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use std::collections::BTreeMap;

    proptest! {
        #![proptest_config(ProptestConfig { cases: 4, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_tree_and_each_of_its_clones_equal_a_sorted_map(keys in prop::collection::vec(0..4_000_u32, 9_000)) {
            let mut tree = Tree::default();
            let mut map = BTreeMap::new();
            let mut clones = Vec::new();
            for (step, key) in keys.into_iter().enumerate() {
                tree.insert(key, step);
                map.insert(key, step);
                if step % 1_500 == 1_499 {
                    clones.push((tree.clone(), map.clone()));
                    // A wide range empties whole inner nodes.
                    for gone in key.saturating_sub(1_200)..key + 1_200 {
                        assert_eq!(tree.remove(&gone), map.remove(&gone));
                    }
                    clones.push((tree.clone(), map.clone()));
                }
            }
            for (mut tree, map) in clones {
                assert!(tree.iter().eq(&map));
                for key in 0..4_000 {
                    assert_eq!(tree.get(&key), map.get(&key));
                    assert!(tree.iter_from(&key).take(2).eq(map.range(key..).take(2)));
                }
                map.keys().for_each(|key| _ = tree.remove(key));
                assert!(tree.is_empty());
            }
        }
    }

    #[test]
    fn a_write_to_a_clone_copies_the_values_of_one_leaf() {
        let value = Arc::new(());
        let mut tree = Tree::default();
        (0..10_000).for_each(|key| tree.insert(key, Arc::clone(&value)));
        let before = Arc::strong_count(&value);

        let mut clone = tree.clone();
        clone.insert(5_000, Arc::clone(&value));

        assert!(Arc::strong_count(&value) - before <= NODE_ENTRIES_MAX);
    }
}
