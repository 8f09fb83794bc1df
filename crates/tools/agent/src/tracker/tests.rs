use super::*;
use crate::seeded;
use crate::splitter::Framing;
use flate2::Compression;
use flate2::write::GzEncoder;
use proptest::collection::vec;
use proptest::prelude::*;
use std::fs;
use std::io::Write;

/// A log directory, its writer, an agent's tracker and the stream. Every file starts with `header`.
struct World {
    directory: tempfile::TempDir,
    glob: &'static str,
    header: String,
    tracker: Tracker,
    now: Duration,
    written: Vec<String>,
    unacknowledged: VecDeque<Batch>,
    acknowledged: u64,
    stream: Vec<String>,
    rotations: usize,
}

fn tracker(world: (&tempfile::TempDir, &str, &str), stored: Option<Vec<FileCheckpoint>>, now: Duration) -> Tracker {
    let (directory, glob, header) = world;
    let header_lines = header.lines().count() as u64;
    let splitter = Splitter { framing: Framing::Lines, header_lines, footer: None, record_bytes_max: 200_000 };
    Tracker::new(FilePattern::new(&directory.path().join(glob)).unwrap(), splitter, InitialPosition::End, stored, now)
}

impl World {
    fn new(glob: &'static str, header: &str) -> Self {
        World::with_files(glob, header, &[("app.log", header)])
    }

    fn with_files(glob: &'static str, header: &str, files: &[(&str, &str)]) -> Self {
        let (directory, now) = (tempfile::tempdir().unwrap(), Duration::ZERO);
        for (name, text) in files {
            fs::write(directory.path().join(name), text).unwrap();
        }
        let mut tracker = tracker((&directory, glob, header), None, now);
        tracker.scan(now);
        let (written, unacknowledged, stream) = Default::default();
        let header = header.to_owned();
        World { directory, glob, header, tracker, now, written, unacknowledged, acknowledged: 0, stream, rotations: 0 }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn append(&self, name: &str, text: &str) {
        let mut file = fs::OpenOptions::new().append(true).create(true).open(self.path(name)).unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }

    fn write(&mut self, lines: usize) {
        let first = self.written.len();
        self.written.extend((first..first + lines).map(|number| format!("{number:06} {}\n", "x".repeat(90))));
        self.append("app.log", &self.written[first..].concat());
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    fn copy(&self, to: &str) {
        fs::copy(self.path("app.log"), self.path(to)).unwrap();
    }

    /// Creates or truncates the live file.
    fn reset(&self) {
        fs::write(self.path("app.log"), &self.header).unwrap();
    }

    fn gzip(&self, name: &str) {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(&fs::read(self.path(name)).unwrap()).unwrap();
        fs::write(self.path(&format!("{name}.gz")), encoder.finish().unwrap()).unwrap();
    }

    /// Frees the name `app.log.1`, as logrotate does.
    fn shift(&mut self) {
        for (number, suffix) in (1..=self.rotations).rev().flat_map(|number| [(number, ""), (number, ".gz")]) {
            if self.path(&format!("app.log.{number}{suffix}")).exists() {
                self.rename(&format!("app.log.{number}{suffix}"), &format!("app.log.{}{suffix}", number + 1));
            }
        }
        self.rotations += 1;
    }

    fn scan(&mut self) {
        self.tracker.scan(self.now);
    }

    fn read(&mut self, batches: usize) {
        self.unacknowledged.extend(std::iter::from_fn(|| self.tracker.next_batch(self.now)).take(batches));
    }

    fn acknowledge(&mut self, batches: usize) {
        for batch in self.unacknowledged.drain(..batches.min(self.unacknowledged.len())) {
            self.stream.extend(batch.records.into_iter().map(|record| String::from_utf8(record.data).unwrap()));
            self.acknowledged += 1;
        }
        self.tracker.acknowledge(self.acknowledged);
    }

    /// Loses everything but the checkpoint. The new tracker does not scan yet.
    fn crash(&mut self) {
        self.tracker = tracker((&self.directory, self.glob, &self.header), self.tracker.checkpoint(), self.now);
        self.unacknowledged.clear();
        self.acknowledged = 0;
    }

    fn ship_after(&mut self, wait: Duration) {
        self.now += wait;
        self.scan();
        self.read(usize::MAX);
        self.acknowledge(usize::MAX);
    }

    fn settle(&mut self) {
        for wait in [Duration::ZERO, QUIET, GRACE, GRACE] {
            self.ship_after(wait);
        }
    }
}

#[derive(Debug, Clone)]
enum Event {
    Write(usize),
    Rename,
    /// The flag lets the tracker scan between the two steps of the operation.
    CopyTruncate(bool),
    Compress(bool),
    Scan,
    Read(usize),
    Acknowledge(usize),
    Wait,
    Crash,
}

fn any_event() -> impl Strategy<Value = Event> {
    prop_oneof![
        5 => (1..25usize).prop_map(Event::Write),
        1 => Just(Event::Rename),
        1 => any::<bool>().prop_map(Event::CopyTruncate),
        1 => any::<bool>().prop_map(Event::Compress),
        2 => Just(Event::Scan),
        3 => (1..4usize).prop_map(Event::Read),
        2 => (1..4usize).prop_map(Event::Acknowledge),
        1 => Just(Event::Wait),
        1 => Just(Event::Crash),
    ]
}

fn apply(world: &mut World, event: Event) {
    match event {
        Event::Write(lines) => world.write(lines),
        Event::Rename => {
            world.shift();
            world.rename("app.log", "app.log.1");
            world.reset();
        }
        Event::CopyTruncate(observed) => {
            world.shift();
            world.copy("app.log.1");
            if observed {
                world.scan();
            }
            world.reset();
        }
        Event::Compress(observed) if world.path("app.log.1").exists() => {
            world.gzip("app.log.1");
            if observed {
                world.scan();
            }
            fs::remove_file(world.path("app.log.1")).unwrap();
        }
        Event::Compress(_) => {}
        Event::Scan => world.scan(),
        Event::Read(batches) => world.read(batches),
        Event::Acknowledge(batches) => world.acknowledge(batches),
        Event::Wait => world.now += QUIET,
        Event::Crash => world.crash(),
    }
}

proptest! {
    #![proptest_config(seeded(200))]

    #[test]
    fn no_history_of_rotations_and_crashes_loses_a_line(
        events in vec(any_event(), 1..40), wide in any::<bool>(), header in 0..3usize,
    ) {
        let header = [String::new(), "id,text\n".to_owned(), "h".repeat(1500) + "\n"][header].clone();
        let mut world = World::new(if wide { "app.log*" } else { "app.log" }, &header);
        // A long header can hide a truncation. A deletion during an outage frees an inode for a similar file.
        let may_repeat = header.len() > 1024
            || (events.iter().any(|event| matches!(event, Event::Crash))
                && events.iter().any(|event| matches!(event, Event::Compress(_))));
        for event in events {
            apply(&mut world, event);
        }
        world.settle();
        world.stream.sort();
        if may_repeat {
            world.stream.dedup();
        }
        prop_assert_eq!(&world.stream, &world.written);
        prop_assert_eq!(world.tracker.backlog().1, 0);
    }
}

#[test]
fn a_renamed_file_or_a_copy_is_finished_under_any_name() {
    for (copy, down) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut world = World::new("app.log", "");
        world.write(20);
        world.ship_after(Duration::ZERO);
        world.write(5);
        if down {
            world.crash();
        }
        world.append("unrelated.txt", "not a log\n");
        if copy {
            world.copy("saved")
        } else {
            world.rename("app.log", "saved")
        }
        world.reset();
        world.write(30);
        world.settle();
        assert_eq!(world.stream, world.written, "copy: {copy}, down: {down}");
    }
}

#[test]
fn lines_read_between_copy_and_truncation_do_not_cause_the_copy_to_be_sent_again() {
    let mut world = World::new("app.log*", "");
    world.write(20);
    world.copy("app.log.1");
    world.write(2);
    world.read(1);
    world.reset();
    world.scan();
    world.acknowledge(1);
    world.crash();
    world.settle();
    assert_eq!(world.stream, world.written);
}

#[test]
fn the_initial_position_applies_only_to_the_first_start() {
    let mut world = World::with_files("*.log", "", &[("app.log", "old\nunfin"), ("app.log.1", "older\nrest")]);
    world.crash();
    world.append("app.log", "ished\n");
    world.append("new.log", "new\n");
    world.settle();
    world.stream.sort();
    assert_eq!(world.stream, ["new\n", "unfinished\n"]);
}

#[test]
fn a_partial_line_waits_until_its_file_is_rotated_and_quiet() {
    let mut world = World::new("app.log", "");
    world.append("app.log", "one\ntw");
    world.settle();
    world.rename("app.log", "app.log.1");
    world.ship_after(Duration::ZERO);
    world.append("app.log.1", "o\nthr");
    world.ship_after(PAUSE);
    assert_eq!(world.stream, ["one\n", "two\n"]);
    world.ship_after(QUIET);
    assert_eq!(world.stream, ["one\n", "two\n", "thr"]);
}

#[test]
fn other_content_in_the_same_inode_is_read_from_its_start_and_the_loss_is_counted() {
    let mut world = World::new("app.log", &("h".repeat(1500) + "\n"));
    world.write(3);
    world.ship_after(Duration::ZERO);
    world.crash();
    world.reset();
    world.write(9);
    world.settle();
    assert_eq!((&world.stream, world.tracker.lost_files()), (&world.written, 1));
}

#[test]
fn a_deleted_file_is_finished_and_then_closed() {
    let mut world = World::new("app.log", "");
    world.write(700);
    fs::remove_file(world.path("app.log")).unwrap();
    world.settle();
    assert_eq!((&world.stream, world.tracker.backlog(), world.tracker.lost_files()), (&world.written, (0, 0), 0));
}

#[test]
fn files_with_equal_content_are_all_sent() {
    let mut world = World::new("app*", "");
    for name in ["app.log", "app.out"] {
        world.append(name, "ok\n");
    }
    world.settle();
    assert_eq!(world.stream, ["ok\n", "ok\n"]);
}

#[test]
fn a_cut_off_gzip_file_yields_its_complete_lines_and_is_counted() {
    let mut world = World::new("app.log", "");
    world.crash();
    world.write(2_000);
    world.rename("app.log", "app.log.1");
    world.gzip("app.log.1");
    fs::remove_file(world.path("app.log.1")).unwrap();
    let archive = fs::OpenOptions::new().write(true).open(world.path("app.log.1.gz")).unwrap();
    archive.set_len(archive.metadata().unwrap().len() / 2).unwrap();
    world.reset();
    world.settle();
    assert!(world.stream.len() > 500 && world.written.starts_with(&world.stream));
    assert!(world.tracker.lost_files() >= 1);
}

#[test]
fn a_gzip_file_is_read_although_a_new_file_has_the_name_of_its_input() {
    let mut world = World::new("app.log", "");
    world.write(20);
    world.ship_after(Duration::ZERO);
    world.write(5);
    world.crash();
    world.gzip("app.log");
    fs::remove_file(world.path("app.log")).unwrap();
    world.write(30);
    world.settle();
    assert_eq!((&world.stream, world.tracker.lost_files()), (&world.written, 0));
}

#[test]
fn a_growing_gzip_file_with_another_name_than_its_input_repeats_nothing() {
    let mut world = World::new("app.log", "");
    world.write(2_000);
    world.rename("app.log", "app.log.1");
    world.gzip("app.log.1");
    let archive = fs::read(world.path("app.log.1.gz")).unwrap();
    fs::remove_file(world.path("app.log.1.gz")).unwrap();
    for len in [archive.len() / 2, archive.len()] {
        fs::write(world.path("app.log.2.gz"), &archive[..len]).unwrap();
        world.ship_after(PAUSE);
    }
    fs::remove_file(world.path("app.log.1")).unwrap();
    world.settle();
    assert_eq!(world.stream, world.written);
}

#[test]
fn the_first_scan_fails_on_an_unreadable_directory_but_not_on_a_missing_one() {
    for (glob, fails) in [("app.log/*", true), ("missing/*", false)] {
        let world = World::new(glob, "");
        assert_eq!(world.tracker.first_scan_error().is_some(), fails, "{glob}");
        assert_eq!(world.tracker.checkpoint().is_none(), fails, "{glob}");
    }
}
