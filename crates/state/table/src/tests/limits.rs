//! Quotas, bounds on responses, and expiry.

use super::*;
use crate::limits::*;

fn key(n: usize) -> Item {
    item([("k", text(&format!("{n:06}")))])
}

fn put(n: usize, attribute: &str, value: Value) -> WriteAction {
    WriteAction::Put(key(n).into_iter().chain(item([(attribute, value)])).collect())
}

fn put_bytes(n: usize, bytes: usize) -> WriteAction {
    put(n, "p", Value::String("x".repeat(bytes)))
}

#[test]
fn full_tables_reject_growth_and_accept_everything_else() {
    let mut replica = Replica::with_table(definition("t"));
    replica.apply(single(put(0, "v", number(1)))).unwrap();
    let mut next = 1;
    for bytes in [400_000, 10_000, 100, 0] {
        while replica.apply(single(put_bytes(next, bytes))).is_ok() {
            next += 1;
        }
    }
    assert!((QUOTA_BYTES - 200..=QUOTA_BYTES).contains(&replica.tables.used_bytes()));

    for growing in [single(put_bytes(next, 0)), single(put_bytes(1, 401_000)), change(create_index())] {
        assert_eq!(replica.apply(growing), Err(TableError::QuotaExceeded));
    }
    assert_eq!(replica.apply(Command::CreateTable(definition(&"u".repeat(200)))), Err(TableError::QuotaExceeded));
    replica.apply(single(put(0, "v", number(2)))).unwrap();
    replica
        .apply(Command::BatchWrite(vec![write(put_bytes(next, 400_000)), write(WriteAction::Delete(key(1)))]))
        .unwrap();
    replica.apply(single(WriteAction::Delete(key(2)))).unwrap();
    replica.apply(change(create_index())).unwrap();
    replica.apply(Command::DeleteTable("t".to_owned())).unwrap();
    assert_eq!((replica.tables.used_bytes(), replica.store.len()), (0, 0));
}

#[test]
fn the_number_of_tables_is_limited() {
    let mut replica = Replica::default();
    for n in 0..MAX_TABLES {
        replica.apply(Command::CreateTable(definition(&n.to_string()))).unwrap();
    }
    assert!(matches!(replica.apply(Command::CreateTable(definition("t"))), Err(TableError::LimitExceeded(_))));
}

#[test]
fn responses_about_large_items_are_bounded() {
    let mut replica = Replica::with_table(definition("t"));
    for n in 0..20 {
        replica.apply(single(put_bytes(n, 400_000))).unwrap();
    }
    let pages = replica.pages(read(), |read| Query::Scan(read, None));
    assert_eq!(Vec::from_iter(pages.iter().map(Vec::len)), [3, 3, 3, 3, 3, 3, 2]);

    let gets = Vec::from_iter((0..20).map(|n| Get { table: "t".to_owned(), key: key(n), projection: None }));
    assert!(
        matches!(replica.tables.query(&Query::BatchGet(gets.clone())), Ok(Response::Items(items)) if items.len() == 2)
    );
    assert!(replica.tables.query(&Query::TransactGet(gets)).unwrap_err().to_string().contains("at most 3 MiB"));

    let condition = Some(Condition::Exists(Path::new("absent")));
    let check =
        |n| Write { condition: condition.clone(), return_old_on_failure: true, ..write(WriteAction::Check(key(n))) };
    let error =
        replica.apply(Command::TransactWrite { writes: (0..20).map(check).collect(), token: None }).unwrap_err();
    assert!((PAGE_BYTES..2 * PAGE_BYTES).contains(&row::encode(&error).len()));

    let touch = vec![Update { path: Path::new("v"), action: UpdateAction::Add(number(1)) }];
    let writes = (0..20).map(|n| write(WriteAction::Update(key(n), touch.clone()))).collect();
    assert!(
        replica
            .apply(Command::TransactWrite { writes, token: None })
            .unwrap_err()
            .to_string()
            .contains("at most 3 MiB")
    );
}

#[test]
fn items_expire_in_batches_unless_their_time_is_ahead_ancient_or_not_a_number() {
    let mut replica = Replica::with_table(definition("t"));
    let now = 2_000_000_000;
    replica.now_secs = now;
    let kept = [number(now + 1), number(now - MAX_EXPIRY_AGE.as_secs() - 1), text("1999999999")];
    for (n, value) in kept.into_iter().chain(vec![number(now - 1); EXPIRY_BATCH + 1]).enumerate() {
        replica.apply(single(put(n, "v", value))).unwrap();
    }
    assert!(!replica.tables.has_expired(replica.now()));

    replica.apply(change(TableChange::TimeToLive("v".to_owned(), true))).unwrap();
    for (seconds, remaining) in [(0, 4), (0, 3), (1, 3), (1, 2)] {
        replica.now_secs += seconds;
        replica.expire();
        assert_eq!(replica.scan().len(), remaining);
    }
}

fn increment(amount: u64, token: &str) -> Command {
    let add = Update { path: Path::new("v"), action: UpdateAction::Add(number(amount)) };
    Command::TransactWrite {
        writes: vec![write(WriteAction::Update(key(0), vec![add]))],
        token: Some(token.to_owned()),
    }
}

#[test]
fn a_client_token_deduplicates_for_ten_minutes() {
    let mut replica = Replica::with_table(definition("t"));
    for (seconds, expected) in [(0, 1), (599, 1), (600, 2), (601, 2)] {
        replica.now_secs = seconds;
        replica.apply(increment(1, "token")).unwrap();
        assert_eq!(replica.scan()[0]["v"], number(expected));
    }
    assert_eq!(replica.apply(increment(5, "token")), Err(TableError::TokenMismatch));

    replica.now_secs = 1200;
    replica.expire();
    assert_eq!(replica.store.len(), 2, "only the table and the item remain");
}

#[test]
fn a_token_past_the_limit_evicts_the_oldest() {
    let mut replica = Replica::with_table(definition("t"));
    replica.apply(increment(1, "oldest")).unwrap();
    let entry = row::encode(&(u64::MAX, [0u8; 16]));
    for n in 1..MAX_TOKENS_BEFORE_MEMORY_LIMITS {
        replica.tables.load_row(&row::token_key(&n.to_string()), &entry).unwrap();
    }
    replica.apply(increment(1, "newest")).unwrap();
    assert!(!replica.store.contains_key(&row::token_key("oldest")));
    assert_eq!(replica.tables.rows().count(), 2 + MAX_TOKENS_BEFORE_MEMORY_LIMITS);
}
