//! A B-tree of byte strings whose clones share their nodes. A write copies only the shared nodes on its path.
//!
//! A tree lives until the next flush, so removals never merge nodes.

use bytes::Bytes;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

const NODE_ENTRIES_MAX: usize = 32;
const PREFIX_BYTES: usize = 16;

type Entries<'a, V> = Box<dyn DoubleEndedIterator<Item = (&'a [u8], &'a V)> + 'a>;

#[derive(Clone)]
pub(super) struct Tree<V>(Arc<Node<V>>);

#[derive(Clone)]
enum Node<V> {
    Leaf(Vec<(Key, V)>),
    /// Each child has the keys from its own up to that of the next. The first also has all lower ones.
    Inner(Vec<(Key, Tree<V>)>),
}

/// Ordered as its bytes. The prefix decides most comparisons, which then need not load the key's buffer.
#[derive(Clone, Default)]
struct Key<B = Bytes> {
    prefix: u128,
    bytes: B,
}

impl<B: AsRef<[u8]>> Key<B> {
    fn new(bytes: B) -> Self {
        let mut prefix = [0; PREFIX_BYTES];
        prefix.iter_mut().zip(bytes.as_ref()).for_each(|(to, from)| *to = *from);
        Key { prefix: u128::from_be_bytes(prefix), bytes }
    }

    fn compare(&self, other: &Key<impl AsRef<[u8]>>) -> Ordering {
        self.prefix.cmp(&other.prefix).then_with(|| {
            let own = self.bytes.as_ref();
            let other = other.bytes.as_ref();
            // A key that fits into the shared prefix is the start of the other.
            if own.len().min(other.len()) <= PREFIX_BYTES { own.len().cmp(&other.len()) } else { own.cmp(other) }
        })
    }
}

impl<V> Default for Tree<V> {
    fn default() -> Self {
        Tree(Arc::new(Node::Leaf(Vec::new())))
    }
}

impl<V: Clone> Tree<V> {
    /// A tree without spare capacity.
    pub fn of_entry(key: Bytes, value: V) -> Self {
        Tree(Arc::new(Node::Leaf(vec![(Key::new(key), value)])))
    }

    /// Returns whether `key` is new.
    pub fn insert(&mut self, key: Bytes, value: V) -> bool {
        let (is_new, upper) = self.insert_and_split(Key::new(key), value);
        if let Some(upper) = upper {
            self.0 = Arc::new(Node::Inner(vec![(Key::default(), self.clone()), upper]));
        }
        is_new
    }

    fn insert_and_split(&mut self, key: Key, value: V) -> (bool, Option<(Key, Self)>) {
        match Arc::make_mut(&mut self.0) {
            Node::Leaf(entries) => {
                let found = search(entries, &key);
                match found {
                    Ok(at) => entries[at].1 = value,
                    Err(at) => entries.insert(at, (key, value)),
                }
                (found.is_err(), split(entries, Node::Leaf))
            }
            Node::Inner(children) => {
                let at = child_for(children, &key);
                let (is_new, upper) = children[at].1.insert_and_split(key, value);
                if let Some(upper) = upper {
                    children.insert(at + 1, upper);
                }
                (is_new, split(children, Node::Inner))
            }
        }
    }

    /// Removes the entries with `from <= key < to`.
    pub fn remove_range(&mut self, from: &[u8], to: &[u8]) {
        match Arc::make_mut(&mut self.0) {
            Node::Leaf(entries) => drop(entries.drain(within(entries, from, Some(to)))),
            Node::Inner(children) => {
                let Range { start, end } = within(&children[1..], from, Some(to));
                children[start..=end].iter_mut().for_each(|(_, child)| child.remove_range(from, to));
            }
        }
    }

    pub fn get(&self, key: &[u8]) -> Option<&V> {
        match &*self.0 {
            Node::Leaf(entries) => search(entries, &Key::new(key)).ok().map(|at| &entries[at].1),
            Node::Inner(children) => children[child_for(children, &Key::new(key))].1.get(key),
        }
    }

    pub fn get_mut(&mut self, key: &[u8]) -> Option<&mut V> {
        match Arc::make_mut(&mut self.0) {
            Node::Leaf(entries) => {
                let at = search(entries, &Key::new(key)).ok()?;
                Some(&mut entries[at].1)
            }
            Node::Inner(children) => {
                let at = child_for(children, &Key::new(key));
                children[at].1.get_mut(key)
            }
        }
    }

    /// The entries with `from <= key < to`, ascending.
    pub fn range<'a>(&'a self, from: &'a [u8], to: Option<&'a [u8]>) -> Entries<'a, V> {
        match &*self.0 {
            Node::Leaf(entries) => {
                Box::new(entries[within(entries, from, to)].iter().map(|(key, value)| (&key.bytes[..], value)))
            }
            Node::Inner(children) => {
                let Range { start, end } = within(&children[1..], from, to);
                Box::new(children[start..=end].iter().flat_map(move |(_, child)| child.range(from, to)))
            }
        }
    }
}

/// A binary search that tries the end first, so that an append loads one entry of each node.
fn search<T>(entries: &[(Key, T)], key: &Key<impl AsRef<[u8]>>) -> Result<usize, usize> {
    if entries.last().is_some_and(|(last, _)| last.compare(key).is_lt()) {
        return Err(entries.len());
    }
    entries.binary_search_by(|(other, _)| other.compare(key))
}

fn child_for<T>(children: &[(Key, T)], key: &Key<impl AsRef<[u8]>>) -> usize {
    match search(&children[1..], key) {
        Ok(at) => at + 1,
        Err(at) => at,
    }
}

/// Moves the upper half of a full node to a new one, and returns that with its first key.
fn split<T, V>(entries: &mut Vec<(Key, T)>, node: fn(Vec<(Key, T)>) -> Node<V>) -> Option<(Key, Tree<V>)> {
    (entries.len() == NODE_ENTRIES_MAX).then(|| {
        let upper = entries.split_off(NODE_ENTRIES_MAX / 2);
        // Most keys ascend, so the lower half rarely grows again.
        entries.shrink_to_fit();
        (upper[0].0.clone(), Tree(Arc::new(node(upper))))
    })
}

/// The positions with `from <= key < to`.
fn within<T>(entries: &[(Key, T)], from: &[u8], to: Option<&[u8]>) -> Range<usize> {
    let position = |bound: &[u8]| search(entries, &Key::new(bound)).unwrap_or_else(|at| at);
    let end = to.map_or(entries.len(), position);
    position(from).min(end)..end
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;
    use std::collections::BTreeMap;

    /// Zeros tie with the padding of a prefix, and long keys tie within it.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let parts = (prop_oneof![Just(0), Just(14)], prop::collection::vec(0..6_u8, 0..7));
        parts.prop_map(|(shared, rest)| [vec![1; shared], rest].concat())
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 8, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn a_tree_and_each_of_its_clones_equal_a_sorted_map(keys in prop::collection::vec(key(), 4_000)) {
            let (mut tree, mut map, mut clones) = (Tree::default(), BTreeMap::new(), Vec::new());
            for (step, pair) in keys.windows(2).enumerate() {
                assert_eq!(tree.insert(pair[0].clone().into(), step), map.insert(&pair[0][..], step).is_none());
                if step % 500 == 499 {
                    clones.push((tree.clone(), map.clone()));
                    tree.remove_range(&pair[0], &pair[1]);
                    map.retain(|key, _| !(&pair[0][..]..&pair[1][..]).contains(key));
                }
            }
            clones.push((tree, map));
            for (tree, map) in &clones {
                let all = map.iter().map(|(key, value)| (*key, value));
                assert!(tree.range(&[], None).eq(all.clone()));
                assert!(keys.iter().all(|key| tree.get(key) == map.get(&key[..])));
                for pair in keys.chunks(2).take(20) {
                    let expected = all.clone().filter(|(key, _)| (&pair[0][..]..&pair[1][..]).contains(key));
                    assert!(tree.range(&pair[0], Some(&pair[1])).eq(expected.clone()));
                    assert!(tree.range(&pair[0], Some(&pair[1])).rev().eq(expected.rev()));
                }
            }
        }
    }
}
