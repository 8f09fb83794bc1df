use super::*;
use crate::config::parse_roles;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

const GIB: u64 = 1_024 * MIB;
const CAPACITY_PAGE: &str = include_str!("../../../../../docs/operations/capacity.md");
const CHART_VALUES: &str = include_str!("../../../../../helm/anabranch/values.yaml");

/// Returns the budget and the memtable size in MiB, for a node with all roles.
fn resolved(file: &MemoryFile, limit_mib: u64) -> Result<(u64, u64), String> {
    let memory = file.resolve(NodeRoles::ALL, Some(limit_mib * MIB)).map_err(|error| error.rule.into_owned())?;
    Ok((memory.budget_bytes / MIB, memory.memtable_bytes / MIB))
}

/// In the order of the manual's columns.
fn usual_roles() -> [NodeRoles; 4] {
    ["gateway,metadata,storage", "storage", "gateway", "metadata"].map(|roles| parse_roles(roles).unwrap())
}

#[test]
fn an_omitted_budget_follows_the_limit() {
    let file = MemoryFile::default();
    assert_eq!(file.resolve(NodeRoles::ALL, None).ok(), Some(MemoryConfig::default()));
    let budgets = [432, 712, 1_024, 2_048, 4_096, 65_536].map(|limit| resolved(&file, limit).unwrap());
    assert_eq!(budgets, [(176, 44), (176, 44), (384, 96), (960, 96), (1_984, 96), (4_096, 96)]);
    let memtable = MemoryFile { memtable_bytes: Some(96 * MIB), ..file };
    assert_eq!(resolved(&memtable, 700), Ok((384, 96)));
}

#[test]
fn without_a_limit_an_omitted_budget_follows_the_machine() {
    let budget = |file: &MemoryFile, machine_gib: u64, memory_limit_bytes| {
        let machine_memory_bytes = Some(machine_gib * GIB);
        let environment = Environment { memory_limit_bytes, machine_memory_bytes, ..Environment::default() };
        file.resolve_in(NodeRoles::ALL, &environment).ok().unwrap().budget_bytes / MIB
    };
    let file = MemoryFile::default();
    assert_eq!([1, 4, 8, 16, 256].map(|gib| budget(&file, gib, None)), [384, 384, 960, 1_984, 4_096]);
    assert_eq!(budget(&file, 256, Some(GIB)), 384);
    assert_eq!(budget(&MemoryFile { budget_bytes: Some(200 * MIB), ..file }, 256, None), 200);
}

#[test]
fn a_small_limit_is_an_error_unless_the_budget_is_set() {
    let error = resolved(&MemoryFile::default(), 431).expect_err("too small");
    assert!(error.contains("is 431 MiB, but the node needs 712 MiB (budget 176, block cache 64, "), "{error}");
    let set = MemoryFile { budget_bytes: Some(256 * MIB), ..MemoryFile::default() };
    assert_eq!(resolved(&set, 256), Ok((256, 64)));
}

#[test]
fn a_development_node_only_lowers_its_budget() {
    let budget = |limit_mib: u64| MemoryConfig::default_within(Some(limit_mib * MIB)).budget_bytes / MIB;
    assert_eq!([256, 512, 8_192].map(budget), [176, 176, 384]);
}

#[test]
fn the_limits_of_the_chart_hold_every_allowance_and_the_default_budget() {
    let limit = |line: &str| line.trim().strip_prefix("limits: {memory: ")?.strip_suffix("Gi}")?.parse::<u64>().ok();
    let limits: Vec<_> = CHART_VALUES.lines().filter_map(limit).map(|gib| gib * GIB).collect();
    assert_eq!(limits.len(), 3, "one for each kind of node");
    for limit in limits {
        for roles in usual_roles() {
            let memory = MemoryFile::default().fitted(roles, Some(limit));
            assert_eq!(memory.excess(roles, Some(limit)), None);
            assert!(memory.budget_bytes >= MemoryConfig::default().budget_bytes, "the manual's figures assume it");
        }
    }
}

#[test]
fn the_manual_has_the_table_that_config_check_prints() {
    let manual = CAPACITY_PAGE.lines().skip_while(|line| !line.starts_with("| allowance |")).skip(2);
    let manual: Vec<Vec<_>> =
        manual.take_while(|line| !line.is_empty()).map(|line| line.split('|').map(str::trim).collect()).collect();
    for (column, roles) in (2..).zip(usual_roles()) {
        let rows = manual.iter().filter(|row| !row[column].is_empty());
        let documented = rows.map(|row| format!("{} {}", row[1], row[column].replace(',', "")).to_lowercase());
        let mut expected: Vec<_> = documented.collect();
        expected.push("memory limit 1024".to_owned());
        let table = MemoryFile::default().fitted(roles, Some(GIB)).table(roles, Some(GIB)).to_lowercase();
        let printed = table.lines().skip(1).map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        assert_eq!(printed.collect::<Vec<_>>(), expected);
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_derived_budget_fits_the_limit_unless_it_is_the_smallest(
        limit in prop_oneof![0..2 * GIB, 0..16 * GIB],
        roles in prop::sample::subsequence(vec!["gateway", "metadata", "storage"], 1..=3),
        memtable_bytes in prop::option::of(8 * MIB..200 * MIB),
        block_cache_bytes in prop::option::of(0..GIB),
    ) {
        let roles = parse_roles(&roles.join(",")).unwrap();
        let file = MemoryFile { budget_bytes: None, memtable_bytes, block_cache_bytes };
        let memory = file.fitted(roles, Some(limit));
        let least = BUDGET_BYTES_MIN.max(4 * memtable_bytes.unwrap_or(0));
        prop_assert!(memory.budget_bytes >= least && memory.memtable_bytes <= memory.budget_bytes / 4);
        prop_assert!(memory.total_bytes(roles) <= limit || memory.budget_bytes == least);
        let starts_in_0_2 = limit >= least + memory.block_cache_bytes + 192 * MIB;
        prop_assert!(file.resolve(roles, Some(limit)).is_ok() || !starts_in_0_2);
    }
}
