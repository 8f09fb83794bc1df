//! Which files are read, and from where.

use super::*;
use std::os::unix::fs::symlink;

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
