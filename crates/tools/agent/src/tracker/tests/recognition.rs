//! Which files are read, and from where.

use super::*;
use std::os::unix::fs::symlink;
use std::time::SystemTime;

#[test]
fn generations_that_were_never_seen_are_read_under_any_numbered_name_and_in_order() {
    let forms = ["app.#.log", "app-#.log", "app.log179828230#", "old/app.log.#", "old/app_#.txt"];
    for (form, copy) in forms.into_iter().flat_map(|form| [(form, false), (form, true)]) {
        let mut world = World::new("app.log", "");
        (world.form, world.settings.ordered) = (form, true);
        world.append(&world.rotated(9), "from before the first start\n");
        let before = fs::File::open(world.path(&world.rotated(9))).unwrap();
        before.set_modified(std::time::UNIX_EPOCH + GRACE).unwrap();
        world.write(20);
        world.ship_after(Duration::ZERO);
        world.crash();
        for generation in 0..3 {
            world.write(5);
            apply(&mut world, if copy { Event::CopyTruncate(false) } else { Event::Rename });
            let rotated = fs::File::open(world.path(&world.rotated(1))).unwrap();
            rotated.set_modified(rotated.metadata().unwrap().modified().unwrap() + PAUSE * generation).unwrap();
        }
        world.write(5);
        world.append("app.db.log", "another log\n");
        world.settle();
        world.crash();
        world.settle();
        assert_eq!((&world.stream, world.lost()), (&world.written, 0), "{form}, copy: {copy}");
    }
}

#[test]
fn generations_are_read_although_the_last_seen_file_was_deleted_or_empty() {
    for deleted in [false, true] {
        let mut world = World::new("app.log", "");
        world.form = "old/app.#.log";
        world.write(usize::from(deleted));
        world.ship_after(Duration::ZERO);
        world.crash();
        if deleted {
            fs::remove_file(world.path("app.log")).unwrap();
        }
        for _ in 0..2 {
            world.write(5);
            apply(&mut world, Event::CopyTruncate(false));
        }
        world.append("app-2.log", "another log\n");
        world.settle();
        world.stream.sort();
        assert_eq!((&world.stream, world.lost()), (&world.written, deleted.into()));
    }
}

#[test]
fn a_copy_in_another_directory_is_finished_or_its_loss_is_counted() {
    for (form, directory, found) in [
        ("old/app.log.#", None, true),
        ("../elsewhere/app.log.#", Some("../elsewhere/"), true),
        ("../elsewhere/app.log.#", None, false),
    ] {
        let mut world = World::new("app.log", "");
        (world.form, world.settings.rotation_directory) = (form, directory.map(PathBuf::from));
        world.crash();
        for _ in 0..3 {
            world.write(20);
            world.ship_after(PAUSE);
            world.write(5);
            apply(&mut world, Event::CopyTruncate(false));
        }
        world.settle();
        assert_eq!((world.stream.len(), world.lost()), if found { (75, 0) } else { (60, 3) }, "{form}");
    }
}

#[test]
fn a_new_file_that_starts_like_a_deleted_or_truncated_one_is_read_in_full() {
    let cases = [("south.log", true), ("south.log.gz", true), ("app-2.log", false), ("app.log", false)];
    for ((name, truncate_too), down, extra) in cases.into_iter().flat_map(|case| [(case, false, 0), (case, true, 5)]) {
        for truncate in [false, truncate_too] {
            let mut world = World::new("*.log", "");
            world.write(40);
            world.ship_after(Duration::ZERO);
            // A new file must not get the creation time of the old one, whose inode it may reuse.
            let born = |path| fs::metadata(path).unwrap().created().ok();
            let (old, scratch) = (born(world.path("app.log")), world.path("../scratch"));
            while old.is_some() && fs::write(&scratch, "").is_ok() && born(scratch.clone()) == old {
                fs::remove_file(&scratch).unwrap();
            }
            if down && old.is_some() {
                world.crash();
            }
            if truncate {
                world.reset()
            } else {
                fs::remove_file(world.path("app.log")).unwrap()
            }
            let plain = name.trim_end_matches(".gz");
            world.append(plain, &(world.written.concat() + &"more\n".repeat(extra)));
            if plain != name {
                world.gzip(plain);
                fs::remove_file(world.path(plain)).unwrap();
            }
            world.settle();
            assert_eq!(world.stream.len(), 80 + extra, "{name}, down: {down}, truncate: {truncate}");
        }
    }
}

#[test]
fn a_file_that_keeps_growing_like_a_live_one_is_read() {
    let mut world = World::new("*.log", "");
    for _ in 0..30 {
        world.write(1);
        world.append("app-2.log", world.written.last().unwrap());
        world.ship_after(PAUSE * 4);
    }
    assert_eq!(world.stream.len(), 60);
}

#[test]
fn a_restored_directory_is_not_sent_again() {
    let mut world = World::new("app.log", "");
    world.write(20);
    world.ship_after(Duration::ZERO);
    world.crash();
    let (logs, original) = (world.directory.path().join("logs"), world.directory.path().join("original"));
    fs::rename(&logs, &original).unwrap();
    fs::create_dir(&logs).unwrap();
    fs::copy(original.join("app.log"), world.path("app.log")).unwrap();
    world.write(5);
    world.settle();
    assert_eq!((&world.stream, world.lost()), (&world.written, 0));
}

#[test]
fn the_target_of_a_link_is_followed_through_rotations_during_an_outage() {
    let (mut world, target) = (World::with_files("*.log", "", &[]), "../elsewhere/0.log");
    symlink(target, world.path("app.log")).unwrap();
    world.write(20);
    world.ship_after(Duration::ZERO);
    world.crash();
    for (time, compressed) in [("101010", true), ("111111", true), ("121212", false)] {
        let rotated = format!("{target}.20260131-{time}");
        world.write(5);
        world.rename(target, &rotated);
        if compressed {
            world.gzip(&rotated);
            fs::remove_file(world.path(&rotated)).unwrap();
        }
    }
    world.write(5);
    world.append("../elsewhere/1.log.20260131-101010", "another container\n");
    world.settle();
    world.stream.sort();
    assert_eq!((&world.stream, world.lost()), (&world.written, 0));
}

#[test]
fn the_dated_files_that_a_link_pointed_to_during_an_outage_are_read_once() {
    let mut world = World::with_files("app.log", "", &[]);
    for day in 1..=4 {
        let _ = fs::remove_file(world.path("app.log"));
        symlink(format!("../elsewhere/web-2026-01-0{day}.log"), world.path("app.log")).unwrap();
        world.write(5);
        if day == 1 {
            world.settle();
            world.crash();
        }
    }
    world.settle();
    world.settle();
    world.stream.sort();
    assert_eq!((&world.stream, world.lost()), (&world.written, 0));
}

#[test]
fn more_files_than_descriptors_are_followed_and_the_loss_of_a_closed_one_is_counted() {
    let mut world = World::new("*.txt", "");
    world.settings.descriptors = Descriptors::new(4);
    world.crash();
    for round in 1..=2 {
        (0..20).for_each(|number| world.append(&format!("{number}.txt"), &format!("{number} {round}\n")));
        world.ship_after(PAUSE);
        assert_eq!(world.stream.len(), 20 * round);
        assert!(world.tracker.files.iter().filter(|file| file.content.is_some()).count() <= 4);
    }
    fs::remove_file(&world.tracker.files.iter().find(|file| file.content.is_none()).unwrap().path).unwrap();
    world.settle();
    assert_eq!((world.stream.len(), world.lost()), (40, 1));
}

#[test]
fn the_first_copy_of_a_log_that_was_empty_at_the_last_scan_is_read() {
    for (compressed, later_lines) in [(false, 0), (false, 3), (true, 0), (true, 3)] {
        let mut world = World::new("app.log", "");
        world.form = "app.#.log";
        // The clock of a file system is coarse, and the test is faster than any writer.
        fs::File::open(world.path("app.log")).unwrap().set_modified(SystemTime::now() - GRACE).unwrap();
        world.scan();
        world.write(5);
        apply(&mut world, Event::CopyTruncate(false));
        if compressed {
            apply(&mut world, Event::Compress(false));
        }
        world.write(later_lines);
        world.settle();
        assert_eq!((&world.stream, world.lost()), (&world.written, 0), "compressed: {compressed}");
    }
}

#[test]
fn the_log_of_another_process_is_not_taken_for_such_a_copy() {
    // It is written after the followed log, was created long before that log's first line, or starts differently.
    for (start, other_ahead, own_ahead) in [("", 1, 0), ("", 0, 60), ("first\n", 0, 1)] {
        let mut world = World::with_files("app.log", "", &[("app.log", start)]);
        world.append("app.1.log", "another process\n");
        world.write(1);
        let now = SystemTime::now();
        for (name, seconds) in [("app.1.log", other_ahead), ("app.log", own_ahead)] {
            fs::File::open(world.path(name)).unwrap().set_modified(now + PAUSE * seconds).unwrap();
        }
        world.settle();
        assert_eq!(world.stream, world.written, "{start:?}, {other_ahead}, {own_ahead}");
    }
}

#[test]
fn a_log_that_was_created_and_rotated_during_an_outage_is_read_in_full() {
    let target = "../elsewhere/0.log";
    for (live, form) in [("app.log", "app.#.log"), ("app.log", "old/app.log.#"), (target, "../elsewhere/0.log.#")] {
        let mut world = World::with_files("app.log", "", &[]);
        world.form = form;
        world.append(&world.rotated(9), "from before the first start\n");
        fs::File::open(world.path(&world.rotated(9))).unwrap().set_modified(SystemTime::now() - GRACE * 2).unwrap();
        let saved_at = (SystemTime::now() - GRACE).duration_since(SystemTime::UNIX_EPOCH).unwrap();
        world.settings.saved_at = Some(saved_at.as_nanos() as i64);
        world.crash();
        if live == target {
            symlink(target, world.path("app.log")).unwrap();
        }
        world.write(5);
        world.rename(live, &world.rotated(1));
        world.write(5);
        world.settle();
        world.crash();
        world.settle();
        assert_eq!((&world.stream, world.lost()), (&world.written, 0), "{form}");
    }
}

#[test]
fn generations_in_a_directory_for_each_month_are_read() {
    let mut world = World::new("app.log", "");
    world.write(20);
    world.ship_after(Duration::ZERO);
    world.crash();
    for month in ["2026-01", "2026-02", "2026-03"] {
        world.write(5);
        fs::create_dir(world.path(month)).unwrap();
        world.rename("app.log", &format!("{month}/app-{month}-01-1.log"));
    }
    world.append("old/app-2026-03-01-1.log", "restored by hand\n");
    world.write(5);
    world.settle();
    world.stream.sort();
    assert_eq!((&world.stream, world.lost()), (&world.written, 0));
}

#[test]
fn the_numbered_files_that_a_link_pointed_to_during_an_outage_are_read_once() {
    let mut world = World::with_files("app.log", "", &[]);
    for number in 8..=13 {
        let _ = fs::remove_file(world.path("app.log"));
        symlink(format!("../elsewhere/web-{number}.log"), world.path("app.log")).unwrap();
        world.write(5);
        if !(9..=10).contains(&number) {
            world.settle();
            world.settle();
            world.crash();
        }
    }
    world.stream.sort();
    assert_eq!((&world.stream, world.lost()), (&world.written, 0));
}

#[test]
fn the_removal_of_a_link_selects_no_other_numbered_file() {
    let mut world = World::with_files("app.log", "", &[]);
    symlink("../elsewhere/worker-1.log", world.path("app.log")).unwrap();
    world.write(5);
    world.settle();
    fs::remove_file(world.path("app.log")).unwrap();
    world.append("../elsewhere/worker-2.log", "another process\n");
    world.settle();
    assert_eq!(world.stream, world.written);
}
