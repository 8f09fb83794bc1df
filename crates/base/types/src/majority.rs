//! The majority rule.

/// The least number that is more than half of `members`.
pub const fn majority(members: usize) -> usize {
    members / 2 + 1
}

/// Whether `holds` is true for a [`majority`] of `members`. An empty set has none.
pub fn is_majority<T>(members: impl IntoIterator<Item = T>, holds: impl FnMut(&T) -> bool) -> bool {
    let mut all = 0;
    let holding = members.into_iter().inspect(|_| all += 1).filter(holds).count();
    holding >= majority(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_outnumbers_the_other_members() {
        for members in 0..10 {
            for holding in 0..=members {
                let expected = holding > members - holding;
                assert_eq!(is_majority(0..members, |member| *member < holding), expected, "{holding} of {members}");
            }
        }
    }
}
