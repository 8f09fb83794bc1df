//! Measures the state and its costliest requests with a counting allocator.

use anabranch_coordination::memory::{REPLIES_BYTES, TABLES_BYTES, TOKENS_BYTES, WORK_BYTES};
use anabranch_coordination::{Entry, EntryVersion, Executed, Reply, Request, State, Unapplied, decode, encode};
use anabranch_table::limits::*;
use anabranch_table::*;
use anabranch_types::Timestamp;
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;

const WORK_BYTES_MAX: isize = WORK_BYTES as isize;

thread_local! {
    /// The bytes that this thread holds, and their peak.
    static HELD: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
}

struct Counting;

/// Rounds up as jemalloc does: to 16 bytes, and to four sizes per doubling.
fn count(layout: Layout, sign: isize) {
    let step = (layout.size().next_power_of_two() / 8).max(16);
    let bytes = if layout.size() <= 8 { 8 } else { layout.size().next_multiple_of(step) };
    let (held, peak) = HELD.get();
    let held = held + sign * bytes.cast_signed();
    HELD.set((held, peak.max(held)));
}

#[allow(unsafe_code, reason = "an allocator cannot be written without it; this one only forwards")]
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout, 1);
        // SAFETY: the caller's guarantees are passed on.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        count(layout, -1);
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Returns the result of `work`, the memory that it keeps, and the most that it took.
fn measured<T>(work: impl FnOnce() -> T) -> (T, isize, isize) {
    let before = HELD.get().0;
    HELD.set((before, before));
    let result = work();
    let (held, peak) = HELD.get();
    (result, held - before, peak - before)
}

fn run(tables: &mut Tables, command: Command) -> Result<Response, TableError> {
    tables.apply_within(command, Timestamp::EPOCH, &Work::with_memory_limits(), &mut Vec::new())
}

fn index(number: usize) -> IndexDefinition {
    let key = KeySchema { partition: "k".to_owned(), sort: None };
    let projection = IndexProjection::Keys((0..5).map(|name| name.to_string()).collect());
    IndexDefinition { name: format!("i{number}"), local: false, key, projection, throughput: None }
}

fn create(name: &str, indexes: usize, tags: usize) -> Command {
    Command::CreateTable(TableDefinition {
        name: name.to_owned(),
        attributes: [("k".to_owned(), ValueType::String)].into(),
        key: KeySchema { partition: "k".to_owned(), sort: None },
        indexes: (0..indexes).map(index).collect(),
        time_to_live: Some("a".to_owned()),
        tags: (0..tags).map(|tag| (tag.to_string(), "v".to_owned())).collect(),
        ..TableDefinition::default()
    })
}

fn key(number: usize) -> Item {
    [("k".to_owned(), Value::String(number.to_string()))].into()
}

fn write(table: &str, action: WriteAction) -> Write {
    Write { table: table.to_owned(), action, condition: None, return_old_on_failure: false }
}

fn put(table: &str, number: usize, value: Value) -> Command {
    let item = key(number).into_iter().chain([("a".to_owned(), value)]).collect();
    Command::Write(Box::new(write(table, WriteAction::Put(item))), ReturnValues::AllOld)
}

fn update(action: UpdateAction, path: &str) -> Write {
    write("t", WriteAction::Update(key(0), vec![Update { path: Path::new(path), action }]))
}

fn maps(count: usize) -> Value {
    Value::List(vec![Value::Map([("a".to_owned(), Value::Null)].into()); count])
}

/// Applies `commands` as one entry. Returns their replies and the most memory that this took.
fn apply(state: &mut State, commands: impl IntoIterator<Item = Command>) -> (Vec<Option<Reply>>, isize) {
    let after = state.sequence();
    let request =
        |(id, command)| encode(&Request { id, after, command: anabranch_coordination::Command::Table(command) });
    let requests: Vec<_> = (u128::from(after)..).zip(commands).map(request).collect();
    let entry = Entry::encode(EntryVersion::BoundedMemory, Timestamp::EPOCH, &requests);
    let (outcome, _, peak) = measured(|| state.apply(after + 1, &entry, &mut Vec::new()).expect("a valid entry"));
    let results: Vec<Executed> = decode(&outcome).expect("a valid outcome");
    (results.into_iter().map(|result| result.reply).collect(), peak)
}

#[test]
fn items_take_at_most_a_quarter_more_than_their_quota_also_while_an_index_is_built() {
    let text = |bytes| Value::String("x".repeat(bytes));
    for (value, count, indexes) in
        [(Value::Null, 5_000, 0), (Value::Number(1.into()), 2_000, 5), (text(1_020), 1_000, 0), (text(262_150), 9, 1)]
    {
        let mut tables = Tables::default();
        let ((), held, _) = measured(|| {
            run(&mut tables, create("t", indexes, 0)).unwrap();
            (0..count).for_each(|number| drop(run(&mut tables, put("t", number, value.clone())).unwrap()));
        });
        let quota = |tables: &Tables| isize::try_from(tables.used_bytes() + TABLE_OVERHEAD_BYTES).unwrap();
        assert!(held <= quota(&tables) * 5 / 4, "{count} items take {held} bytes for {}", quota(&tables));
        let change = Command::ChangeTable("t".to_owned(), vec![TableChange::CreateIndex(index(9), [].into())]);
        let (_, _, peak) = measured(|| run(&mut tables, change).unwrap());
        // The rebuild also holds one decoded item.
        let item = 2 * value.weight().cast_signed() + 8_192;
        assert!(held + peak <= quota(&tables) * 5 / 4 + item, "{count} items: {held} + {peak} for {}", quota(&tables));
    }
}

#[test]
fn the_quota_bounds_the_memory_of_many_tables_with_many_indexes() {
    let mut tables = Tables::default();
    let (_, held, _) = measured(|| {
        for name in (0..MAX_TABLES).map(|number| number.to_string()) {
            run(&mut tables, create(&name, MAX_GLOBAL_INDEXES, MAX_TAGS)).unwrap();
            run(&mut tables, put(&name, 0, Value::Number(1.into()))).unwrap();
        }
        // The size that the allocator rounds up the most.
        (1..).find(|number| run(&mut tables, put("0", *number, Value::String("x".repeat(262_150)))).is_err())
    });
    assert!(held <= TABLES_BYTES as isize, "{held}");
}

#[test]
fn tokens_and_replies_stay_within_their_shares() {
    let mut tables = Tables::default();
    let ((), held, _) = measured(|| {
        for number in 0..MAX_TOKENS + 5_000 {
            let token = Some(format!("{number:036}"));
            run(&mut tables, Command::TransactWrite { writes: Vec::new(), token }).unwrap();
        }
    });
    assert!(held <= TOKENS_BYTES as isize && tables.rows().count() == MAX_TOKENS, "{held}");

    let mut state = State::default();
    let ((), held, _) = measured(|| {
        for _ in 0..2_000 {
            apply(&mut state, vec![Command::BatchWrite(Vec::new()); 64]);
        }
    });
    assert!(held <= REPLIES_BYTES as isize, "{held}");
}

#[test]
fn the_costliest_entries_and_queries_stay_within_their_share() {
    let mut state = State::default();
    let (replies, _) = apply(&mut state, [create("t", 0, 0), put("t", 0, maps(4_300))]);
    assert!(matches!(replies[1], Some(Reply::Table(Ok(_)))));

    let single = |write| Command::Write(Box::new(write), ReturnValues::AllNew);
    let (append, copy) = (update(UpdateAction::Add(maps(8_700)), "a"), UpdateAction::Set(Term::Path(Path::new("a"))));
    assert!(single(append.clone()).weight() <= MAX_OPERATION_WEIGHT);
    let copies = (0..100).map(|name| Update { path: Path::new(name.to_string()), action: copy.clone() });
    let copies = write("t", WriteAction::Update(key(0), copies.collect()));
    let (_, peak) = apply(&mut state, vec![single(append); 6].into_iter().chain([single(copies)]));
    assert!(peak <= WORK_BYTES_MAX, "{peak}");

    let filter = Condition::Compare(Operand::Path(Path::new("a")), Comparator::NotEqual, Operand::Value(maps(8_700)));
    let select = Select::Paths(vec![Path::new("a")]);
    let scan = Query::Scan(Read { table: "t".to_owned(), filter: Some(filter), select, ..Read::default() }, None);
    assert!(scan.weight() <= MAX_OPERATION_WEIGHT);
    let encoded = encode(&anabranch_coordination::Query::Table(scan.into()));
    assert!(anabranch_coordination::Query::is_table(&encoded));
    let (reply, _, peak) = measured(|| state.query(&decode(&encoded).unwrap()));
    assert!(matches!(reply, Reply::Table(Ok(_))) && 2 * peak <= WORK_BYTES_MAX, "{peak}");
}

#[test]
fn an_entry_leaves_out_the_commands_after_those_that_changed_megabytes() {
    let mut state = State::default();
    apply(&mut state, [create("t", 0, 0), put("t", 0, Value::String("x".repeat(400_000)))]);
    let touch = update(UpdateAction::Add(Value::Number(1.into())), "n");
    let (replies, peak) = apply(&mut state, vec![Command::Write(Box::new(touch), ReturnValues::AllNew); 64]);
    assert_eq!((replies.iter().flatten().count(), state.sequence()), (3, 5));
    assert!(peak <= WORK_BYTES_MAX, "{peak}");
    let ((snapshot, reserved), _, peak) = measured(|| state.encode_snapshot(Ok::<_, ()>).unwrap());
    assert!(snapshot.len() == reserved && peak <= (reserved + MAX_ITEM_BYTES).cast_signed() * 5 / 4, "{peak}");
}

/// Claims requests until no space is left, and releases them. Returns their commands.
fn fill(unapplied: &mut Unapplied, state: &State, id: u128, command: impl Fn(usize) -> Command) -> Vec<Command> {
    let mut claims = Vec::new();
    while unapplied.has_space() {
        let command = anabranch_coordination::Command::Table(command(claims.len()));
        claims.push(unapplied.claim(state, &encode(&Request { id, after: 0, command })).expect("it is cheap"));
    }
    let commands = (0..claims.len()).map(command).collect();
    claims.into_iter().for_each(|claim| unapplied.release(claim));
    commands
}

#[test]
fn an_entry_holds_thousands_of_small_writes_but_few_whose_work_is_unknown() {
    const NEW: u128 = u128::MAX;
    let mut state = State::default();
    let unapplied = &mut Unapplied::default();
    let small = |number| put("t", number, Value::Null);
    assert_eq!(fill(unapplied, &state, NEW, small).len(), 64, "the table may be created first");
    apply(&mut state, [create("t", 0, 0)]);
    for _ in 0..2 {
        assert_eq!(fill(unapplied, &state, NEW, |_| small(0)).len(), 65, "only the first finds the item as it is now");
    }
    assert_eq!(fill(unapplied, &state, 0, small).len(), 64, "a retry returns a reply of any size");
    let commands = fill(unapplied, &state, NEW, small);
    assert!(commands.len() > 2_000, "{}", commands.len());
    let (replies, peak) = apply(&mut state, commands);
    assert!(replies.iter().all(Option::is_some) && peak <= WORK_BYTES_MAX, "{peak}");
    apply(&mut state, [put("t", 0, Value::String("x".repeat(400_000)))]);
    let expensive = Request { id: NEW, after: 0, command: anabranch_coordination::Command::Table(small(0)) };
    assert!(unapplied.claim(&state, &encode(&expensive)).is_none());
}
