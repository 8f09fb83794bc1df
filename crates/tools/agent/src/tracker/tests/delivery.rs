//! Which records a file gives, and that a resend gives the same ones.

use super::*;
use crate::checkpoints::Checkpoints;
use crate::java_regex::{Anchors, JavaRegex};

#[test]
fn a_record_that_a_pause_ended_is_resent_with_the_same_end() {
    let mut world = World::new("app.log", "");
    world.settings.splitter.framing = Framing::StartPattern(JavaRegex::new(">", Anchors::Start).unwrap());
    world.crash();
    world.append("app.log", ">a\n>b\n");
    world.scan();
    world.now += PAUSE;
    world.read(usize::MAX);
    world.kill();
    world.append("app.log", "late\n>c\n");
    world.settle();
    assert_eq!(world.stream, [">a\n", ">b\n", "late\n", ">c\n"]);
}

#[test]
fn new_lines_at_the_offsets_of_unacknowledged_ones_are_not_taken_for_resends() {
    let mut world = World::new("app.log", &("h".repeat(1500) + "\n"));
    world.write(3);
    world.read(1);
    world.kill();
    world.reset();
    world.write(3);
    world.settle();
    assert_eq!(world.stream, world.written);
}

#[test]
fn two_agents_that_start_from_one_checkpoint_share_no_identity_for_new_lines() {
    let mut world = World::new("app.log", "");
    world.append("app.log", "both\n");
    world.read(1);
    let image = world.saved.clone();
    for line in ["one\n", "two\n"] {
        world.saved.clone_from(&image);
        world.kill();
        fs::write(world.path("app.log"), format!("both\n{line}")).unwrap();
        world.settle();
    }
    assert_eq!(world.stream, ["both\n", "one\n", "two\n"]);
}

#[test]
fn changed_options_start_a_new_writer() {
    let mut world = World::new("app.log", "");
    world.append("app.log", "one\n");
    world.read(1);
    world.settings.options += 1;
    world.kill();
    world.settle();
    assert_eq!(world.stream, ["one\n", "one\n"]);
}

#[test]
fn a_paused_line_in_a_live_file_with_a_date_and_a_number_stays_whole_and_is_reported() {
    let (mut world, names) = (World::new("*", ""), ["web-2026-01-31.1.log", "web-2026-01-31.2.log"]);
    names.iter().for_each(|name| world.append(name, "12"));
    world.settle();
    assert_eq!(world.tracker.status().unfinished, 2);
    names.iter().for_each(|name| world.append(name, "34\n"));
    world.settle();
    assert_eq!((world.stream.concat().as_str(), world.tracker.status().unfinished), ("1234\n1234\n", 0));
}

#[test]
fn an_unfinished_line_is_sent_after_the_timeout_and_its_continuation_is_reported() {
    let mut world = World::new("app.log", "");
    world.settings.unfinished_line_timeout = Some(PAUSE);
    world.crash();
    for text in ["one", "\ntw", "o\n"] {
        world.append("app.log", text);
        world.settle();
        world.crash();
    }
    assert_eq!(world.stream, ["one", "tw", "o\n"]);
    assert_eq!(world.problems, [Problem::SplitLine]);
}

#[test]
fn the_first_start_skips_whole_lines_of_utf_16_and_of_files_with_cr_line_ends() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    for (old, new) in [(utf16("\u{feff}old\n上"), utf16("海\n")), ("a\rb\r上".into(), "海\r".into())] {
        let mut world = World::new("app.log", "");
        fs::write(world.path("app.log"), &old).unwrap();
        world.saved = None;
        world.kill();
        world.scan();
        world.crash();
        fs::write(world.path("app.log"), [old, new].concat()).unwrap();
        world.settle();
        assert_eq!(world.stream, ["上海\n"]);
    }
}

/// Each fixture was saved after two lines of `app.log.1` and one of `app.log` were acknowledged.
#[test]
fn the_checkpoints_of_every_version_resume_where_they_stopped() {
    for fixture in [include_str!("checkpoints-1.json"), include_str!("checkpoints-2.json")] {
        let mut world = World::with_files("app.log", "", &[("app.log.1", "one\ntwo\n3\n"), ("app.log", "four\n5\n")]);
        let path = world.path("../checkpoints.json");
        fs::write(&path, fixture).unwrap();
        let mut files = Checkpoints::open(&path).unwrap().get("logs:/tmp/logs/app.log").unwrap().to_vec();
        for file in &mut files {
            let id = FileId::of(&fs::metadata(world.path(&file.name)).unwrap());
            file.id = FileId { born: file.id.born.and(id.born), ..id };
        }
        world.saved = Some((0, files));
        world.kill();
        world.settle();
        assert_eq!((world.stream.concat().as_str(), world.lost()), ("3\n5\n", 0));
    }
}

#[test]
fn a_line_that_a_rotation_cuts_in_two_is_reported() {
    for rotation in [Event::Rename, Event::CopyTruncate(false)] {
        let mut world = World::new("app.log", "");
        world.append("app.log", "one\ntw");
        world.ship_after(Duration::ZERO);
        apply(&mut world, rotation);
        world.append("app.log", "o\n");
        world.settle();
        assert_eq!(world.stream, ["one\n", "o\n", "tw"]);
        assert_eq!(world.problems, [Problem::UnfinishedLine]);
    }
}

#[test]
fn a_row_that_is_skipped_because_the_writer_did_not_repeat_its_header_is_reported() {
    let mut world = World::new("app.log", "id\n");
    for (header, row) in [("id\n", "1\n"), ("", "2\n"), ("id\n", "3\n")] {
        world.header = header.to_owned();
        apply(&mut world, Event::CopyTruncate(false));
        world.append("app.log", row);
        world.settle();
    }
    assert_eq!(world.stream, ["1\n", "3\n"]);
    assert_eq!(world.problems, [Problem::OtherHeader]);
}
