mod delivery;
mod recognition;

use super::*;
use crate::convert::Problem;
use crate::seeded;
use crate::splitter::Framing;
use flate2::Compression;
use flate2::write::GzEncoder;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use std::fs;
use std::io::Write;

/// A log directory, its writer, an agent's tracker, and a stream that drops the identities that it knows. Every file
/// starts with `header`.
struct World {
    directory: tempfile::TempDir,
    settings: Settings,
    header: String,
    tracker: Tracker,
    saved: Option<(u64, Vec<FileCheckpoint>)>,
    now: Monotonic,
    written: Vec<String>,
    /// The batches that the stream has stored, and those of them that the tracker knows to be stored.
    read_batches: u64,
    acknowledged: u64,
    stream: Vec<String>,
    identities: HashSet<(u128, u64)>,
    problems: Vec<Problem>,
    rotations: usize,
    /// The name of a rotated file, with `#` for its number.
    form: &'static str,
}

impl World {
    fn new(glob: &str, header: &str) -> Self {
        World::with_files(glob, header, &[("app.log", header)])
    }

    fn with_files(glob: &str, header: &str, files: &[(&str, &str)]) -> Self {
        let (directory, now) = (tempfile::tempdir().unwrap(), Monotonic::ZERO);
        let logs = directory.path().join("logs");
        fs::create_dir_all(logs.join("old")).unwrap();
        fs::create_dir(directory.path().join("elsewhere")).unwrap();
        for (name, text) in files {
            fs::write(logs.join(name), text).unwrap();
        }
        let header_lines = header.lines().count() as u64;
        let settings = Settings {
            pattern: FilePattern::new(&logs.join(glob)).unwrap(),
            rotation_directory: None,
            splitter: Splitter { framing: Framing::Lines, header_lines, footer: None, record_bytes_max: 200_000 },
            initial_position: InitialPosition::End,
            unfinished_line_timeout: None,
            ordered: false,
            options: 0,
            descriptors: Descriptors::new(100),
            saved_at: None,
        };
        let mut tracker = Tracker::new(settings.clone(), None, now);
        tracker.scan(now);
        let (written, stream, identities, problems, read_batches, acknowledged, rotations) = Default::default();
        let (saved, header, form) = (tracker.checkpoint(), header.to_owned(), "app.log.#");
        World {
            directory,
            settings,
            header,
            tracker,
            saved,
            now,
            written,
            read_batches,
            acknowledged,
            stream,
            identities,
            problems,
            rotations,
            form,
        }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join("logs").join(name)
    }

    fn rotated(&self, number: usize) -> String {
        self.form.replace('#', &number.to_string())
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

    /// Frees the name with the number 1, as logrotate does.
    fn shift(&mut self) {
        for (number, suffix) in (1..=self.rotations).rev().flat_map(|number| [(number, ""), (number, ".gz")]) {
            if self.path(&(self.rotated(number) + suffix)).exists() {
                self.rename(&(self.rotated(number) + suffix), &(self.rotated(number + 1) + suffix));
            }
        }
        self.rotations += 1;
    }

    fn scan(&mut self) {
        self.tracker.scan(self.now);
    }

    /// Sends what it reads. It saves a checkpoint only where a batch requires it.
    fn read(&mut self, reads: usize) {
        for _ in 0..reads {
            let batches = self.tracker.next_batches(self.now);
            let Some(checkpoint) = batches.iter().map(|batch| batch.checkpoint).max() else { return };
            if self.saved.as_ref().is_none_or(|saved| saved.0 < checkpoint) {
                self.saved = self.tracker.checkpoint();
            }
            self.problems.extend(batches.iter().filter_map(|batch| batch.skipped));
            self.read_batches += batches.len() as u64;
            for entry in batches.into_iter().flat_map(|batch| batch.entries) {
                if self.identities.insert((entry.writer, entry.number)) {
                    self.stream.push(String::from_utf8(entry.record.data).unwrap());
                    self.problems.extend(entry.problem);
                }
            }
        }
    }

    fn acknowledge(&mut self, batches: usize) {
        self.acknowledged = self.read_batches.min(self.acknowledged.saturating_add(batches as u64));
        self.tracker.acknowledge(self.acknowledged);
    }

    /// Loses everything but the last saved checkpoint. The new tracker does not scan yet.
    fn kill(&mut self) {
        self.saved = self.saved.take().map(|(_, files)| (0, files));
        self.tracker = Tracker::new(self.settings.clone(), self.saved.clone().map(|saved| saved.1), self.now);
        (self.read_batches, self.acknowledged) = (0, 0);
    }

    /// The same, just after a checkpoint.
    fn crash(&mut self) {
        self.saved = self.tracker.checkpoint();
        self.kill();
    }

    fn lost(&self) -> u64 {
        self.tracker.status().lost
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
    Kill,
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
        1 => Just(Event::Kill),
    ]
}

fn apply(world: &mut World, event: Event) {
    let first = world.rotated(1);
    match event {
        Event::Write(lines) => world.write(lines),
        Event::Rename => {
            world.shift();
            world.rename("app.log", &first);
            world.reset();
        }
        Event::CopyTruncate(observed) => {
            world.shift();
            world.copy(&first);
            if observed {
                world.scan();
            }
            world.reset();
        }
        Event::Compress(observed) if world.path(&first).exists() => {
            world.gzip(&first);
            if observed {
                world.scan();
            }
            fs::remove_file(world.path(&first)).unwrap();
        }
        Event::Compress(_) => {}
        Event::Scan => world.scan(),
        Event::Read(batches) => world.read(batches),
        Event::Acknowledge(batches) => world.acknowledge(batches),
        Event::Wait => world.now += QUIET,
        Event::Crash => world.crash(),
        Event::Kill => world.kill(),
    }
}

proptest! {
    #![proptest_config(seeded(300))]

    #[test]
    fn no_history_of_rotations_and_crashes_loses_or_repeats_a_line(
        events in vec(any_event(), 1..40), header in 0..3usize, closed in any::<bool>(),
        glob in select(&["app.log", "app.log*", "*.log"][..]),
        form in select(&["app.log.#", "app.#.log", "app.log179828230#", "old/app.log.#"][..]),
    ) {
        let header = [String::new(), "id,text\n".to_owned(), "h".repeat(1500) + "\n"][header].clone();
        let mut world = World::new(glob, &header);
        world.form = form;
        if closed {
            world.settings.descriptors = Descriptors::new(0);
            world.crash();
        }
        for event in events {
            apply(&mut world, event);
        }
        world.settle();
        world.stream.sort();
        prop_assert!(world.stream == world.written, "{} of {} lines", world.stream.len(), world.written.len());
        prop_assert_eq!(world.tracker.status().backlog_bytes, 0);
        prop_assert!(world.problems.is_empty(), "{:?}", world.problems);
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
    assert_eq!((&world.stream, world.lost()), (&world.written, 1));
}

#[test]
fn a_deleted_file_is_finished_and_then_closed() {
    let mut world = World::new("app.log", "");
    world.write(700);
    fs::remove_file(world.path("app.log")).unwrap();
    world.settle();
    assert_eq!((&world.stream, world.tracker.status()), (&world.written, Status::default()));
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
    assert!(world.lost() >= 1);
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
    assert_eq!((&world.stream, world.lost()), (&world.written, 0));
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
        let mut world = World::new(glob, "");
        assert_eq!(world.tracker.first_scan_error().is_some(), fails, "{glob}");
        assert_eq!(world.tracker.checkpoint().is_none(), fails, "{glob}");
    }
}
