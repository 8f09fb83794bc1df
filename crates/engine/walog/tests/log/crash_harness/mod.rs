//! Runs one seed: a log with several groups on a simulated disk, through a series of faults and crashes. A *life* is
//! one run of the process.

mod image;
mod model;
mod problem;
mod report;
mod sim_fs;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use anabranch_types::GroupId;
use anabranch_walog::{Bug, Done, Driver, Entry, GroupLog, LogError, LogId, Options, Quarantine, Space, Step, Walog};
use bytes::Bytes;
use image::{Hit, Image, Piece};
use model::{FAILED, GroupModel, Held, Op, WAITING};
pub use problem::{Kind, Problem};
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use report::APPENDS_MIN;
pub use report::Report;
use sim_fs::{SIMULATED, SimFs};
use turmoil::fs::shim::std::fs as disk;

const DIR: &str = "/log";
/// Occupies part of a small disk until the simulated operator deletes it.
const BALLAST: &str = "/ballast";
const BALLAST_BYTES: u64 = 2 * SEGMENT_BYTES;
const SEGMENT_BYTES: u64 = 32 << 10;
/// Lives that end with a power cut, a killed process or a disk fault.
const FAULTY_LIVES: u32 = 4;
/// Two more lives follow: one without faults that ends in an idle power cut, and one that verifies the result.
const LIVES: u32 = FAULTY_LIVES + 2;

/// Counts the requests acknowledged as durable.
#[derive(Default)]
struct Tally {
    appends: u64,
    groups: BTreeSet<GroupId>,
    purges: u64,
}

#[derive(Debug, Default)]
struct Flips {
    /// Flips in confirmed batches.
    confirmed: Vec<Piece>,
    /// Flips in the last batch, which then looks torn.
    last: Vec<Piece>,
    /// Each piece has only one wrong bit.
    is_correctable: bool,
}

struct World {
    fs: SimFs,
    rng: SmallRng,
    groups: BTreeMap<GroupId, GroupModel>,
    planted: Option<Bug>,
    life: u32,
    /// The previous life ended with a power cut.
    power_was_cut: bool,
    small_disk: bool,
    /// Whether the log leaves disk space free for flushes.
    keeps_free_space: bool,
    /// Where bits were flipped since the log last opened.
    flips: Flips,
    /// Groups found quarantined, each with the batch that acknowledged its removal.
    quarantined_groups: BTreeMap<GroupId, Arc<AtomicU64>>,
    /// Whether unknown groups were found quarantined.
    unknown_quarantined: bool,
    /// The newest batch at the last check. The models no longer know their states before it.
    checked_batch: u64,
    tally: Arc<Mutex<Tally>>,
    report: Report,
}

/// Runs one seed until it ends or a guarantee is violated.
pub fn run_seed(seed: u64, planted: Option<Bug>) -> Result<Report, Problem> {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut builder = turmoil::Builder::new();
    builder.rng_seed(seed).fs().block_size(512);
    // Quarantined files would fill a small disk permanently, so a seed has either a small disk or bit flips.
    let small_disk = rng.random_bool(0.2);
    if small_disk {
        builder.fs().capacity(BALLAST_BYTES + SEGMENT_BYTES * rng.random_range(6..10));
    }
    let world = Rc::new(RefCell::new((World::new(seed, rng, planted, small_disk), Ok(()))));
    let mut sim = builder.build();
    let inside = Rc::clone(&world);
    sim.host("disk", move || {
        let inside = Rc::clone(&inside);
        async move {
            let (world, outcome) = &mut *inside.borrow_mut();
            *outcome = world.live();
            Ok(())
        }
    });
    loop {
        let at = |problem: Problem, life: u32| problem.at(format!("seed {seed}, life {life}"));
        let stepped = sim.step();
        let (world, outcome) = &mut *world.borrow_mut();
        stepped.map_err(|error| at(Problem::new(Kind::Panicked, error.to_string()), world.life))?;
        outcome.clone().map_err(|problem| at(problem, world.life))?;
        if world.power_was_cut {
            sim.crash("disk");
        }
        if world.life == LIVES {
            return world.reported().check_coverage().map_err(|problem| at(problem, LIVES));
        }
        sim.bounce("disk");
    }
}

impl Flips {
    fn is_empty(&self) -> bool {
        self.confirmed.is_empty() && self.last.is_empty()
    }

    /// The first batch that may be treated as torn.
    fn first_lost(&self) -> Option<u64> {
        self.last.iter().map(|piece| piece.ordinal).min()
    }

    /// If so, the intact headers identify the affected groups, and no other group may be quarantined.
    fn only_bodies_of_groups(&self) -> bool {
        self.confirmed.iter().all(|piece| matches!(piece.hit, Hit::Body { group: Some(_), .. }))
    }
}

impl World {
    fn new(seed: u64, mut rng: SmallRng, planted: Option<Bug>, small_disk: bool) -> Self {
        Self {
            fs: SimFs::new(seed),
            groups: (1..=rng.random_range(4..8)).map(|group| (GroupId(group), GroupModel::default())).collect(),
            keeps_free_space: rng.random_bool(0.3),
            rng,
            planted,
            life: 0,
            power_was_cut: true,
            small_disk,
            flips: Flips::default(),
            quarantined_groups: BTreeMap::new(),
            unknown_quarantined: false,
            checked_batch: 0,
            tally: Arc::default(),
            report: Report::default(),
        }
    }

    fn tally(&self) -> std::sync::MutexGuard<'_, Tally> {
        self.tally.lock().expect("the mutex is not poisoned")
    }

    fn reported(&self) -> Report {
        let tally = self.tally();
        Report {
            faults: self.fs.faults().counts,
            appends: tally.appends,
            groups: self.groups.len(),
            groups_appended: tally.groups.len(),
            purges: tally.purges,
            ..self.report
        }
    }

    /// Runs one life of the process.
    fn live(&mut self) -> Result<(), Problem> {
        self.fs.begin_life(self.power_was_cut);
        self.life += 1;
        // After an interrupted open, such a file may be the only sign that the log has detected a flip.
        if self.flips.is_empty() {
            Self::delete_quarantined_files();
        }
        // Flip bits only after a power cut. Cached pages would hide them otherwise.
        if self.power_was_cut && !self.small_disk && self.flips.is_empty() && self.rng.random_bool(0.3) {
            self.flip_bits();
        }
        if self.small_disk {
            self.move_ballast().expect("the simulated disk works");
        }
        let with_faults = self.life <= FAULTY_LIVES;
        if with_faults {
            self.draw_faults();
        }
        let stopped = self.open_and_work(with_faults)?;
        let mut faults = self.fs.faults();
        let process_died = stopped && (!faults.is_dead || faults.power_stays);
        faults.counts.process_deaths += u64::from(process_died);
        faults.counts.power_cuts += u64::from(stopped && !process_died);
        let restarts = process_died && (faults.is_dead || self.rng.random_bool(0.7));
        self.power_was_cut = !restarts;
        Ok(())
    }

    /// Returns whether a fault ended the life.
    fn open_and_work(&mut self, with_faults: bool) -> Result<bool, Problem> {
        let newest_segment = image::segments(DIR).pop();
        let opened = Walog::open_driven(Arc::new(self.fs.clone()), Path::new(DIR), self.options());
        let (walog, mut driver) = match opened {
            Ok(opened) => opened,
            Err(error) => {
                let source = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
                return Self::explained(format!("{error}: {source}")).map(|()| true);
            }
        };
        let moved_on = image::segments(DIR).pop() > newest_segment;
        self.check(&walog, &mut driver, moved_on)?;
        let stopped = self.work(&walog, &mut driver, with_faults)?;
        if stopped {
            Self::explained(walog.stats().poisoned.unwrap_or_default())?;
        }
        let stats = walog.stats();
        self.report.segments_begun += stats.counters.segments_begun;
        self.report.segments_recycled += stats.counters.segments_recycled;
        Ok(stopped)
    }

    /// Only a simulated fault may end a life.
    fn explained(error: String) -> Result<(), Problem> {
        if error.contains(SIMULATED) { Ok(()) } else { Err(Problem::new(Kind::Unexplained, error)) }
    }

    fn quarantined_files() -> Vec<PathBuf> {
        let paths = disk::read_dir(DIR).into_iter().flatten().filter_map(|entry| Some(entry.ok()?.path()));
        paths.filter(|path| path.to_string_lossy().contains("quarantined-")).collect()
    }

    /// An operator does this once the replacement replicas have caught up.
    fn delete_quarantined_files() {
        if disk::read_dir(DIR).is_ok() {
            Self::quarantined_files().iter().for_each(|path| disk::remove_file(path).expect("turmoil removes"));
            disk::sync_dir(DIR).expect("turmoil syncs");
        }
    }

    /// Creates the ballast in the first life and deletes it after the faulty ones, as an operator would on a full disk.
    fn move_ballast(&self) -> std::io::Result<()> {
        if self.life == 1 {
            disk::write(BALLAST, vec![1; BALLAST_BYTES as usize])?;
            disk::File::open(BALLAST)?.sync_all()?;
        } else if self.life == FAULTY_LIVES + 1 {
            disk::remove_file(BALLAST)?;
        }
        disk::sync_dir("/")
    }

    fn options(&self) -> Options {
        Options {
            segment_bytes: SEGMENT_BYTES,
            entry_bytes_max: 8 << 10,
            batch_bytes_max: 8 << 10,
            cache_bytes: 16 << 10,
            spare_bytes_max: 5 * SEGMENT_BYTES,
            keep_free_bytes: if self.keeps_free_space { 2 * SEGMENT_BYTES } else { 0 },
            quota_bytes: 12 * SEGMENT_BYTES,
            salt: 0xa5a5_5a5a,
            planted: self.planted,
            ..Options::default()
        }
    }

    fn draw_faults(&mut self) {
        let mut faults = self.fs.faults();
        let soon = self.rng.random_bool(0.2);
        faults.alive_for = Some(if soon { self.rng.random_range(0..12) } else { self.rng.random_range(12..250) });
        faults.power_stays = self.rng.random_bool(0.3);
        faults.sync_fails_in = self.rng.random_bool(0.2).then(|| self.rng.random_range(0..60));
        faults.write_fails_in = self.rng.random_bool(0.1).then(|| self.rng.random_range(0..60));
    }

    /// Flips a bit in a random piece of a live batch, with a bias towards the last batch. Sometimes flips a second
    /// piece nearby, but never removes all confirmation of the first.
    fn flip_bits(&mut self) {
        let image = Image::read(DIR);
        let last = self.rng.random_bool(0.2);
        let pieces: Vec<&Piece> =
            image.pieces.iter().filter(|piece| !last || piece.ordinal > image.confirmed).collect();
        // A start after corruption can leave the last batch unconfirmed. A flip would undo what was checked then.
        let is_modelled = |piece: &&&Piece| piece.ordinal <= image.confirmed || piece.ordinal > self.checked_batch;
        let Some(piece) = pieces.choose(&mut self.rng).filter(is_modelled) else { return };
        let near = |other: &&Piece| {
            let ordinals = (piece.ordinal.min(other.ordinal), piece.ordinal.max(other.ordinal));
            other.from != piece.from && ordinals.1 - ordinals.0 <= 1 && ordinals.1 <= image.confirmed
        };
        let near: Vec<&Piece> = image.pieces.iter().filter(near).collect();
        let mut hit = vec![(*piece).clone()];
        if self.rng.random_bool(0.3) {
            hit.extend(near.choose(&mut self.rng).map(|other| (*other).clone()));
        }
        let is_correctable = self.rng.random_bool(0.3);
        for piece in &hit {
            self.flip_bits_of(piece, if is_correctable { 0b1 } else { 0b11 });
        }
        let (confirmed, last): (Vec<Piece>, Vec<Piece>) =
            hit.into_iter().partition(|piece| piece.ordinal <= image.confirmed);
        let counts = &mut self.fs.faults().counts;
        counts.flips_in_confirmed_batches += confirmed.len() as u64;
        counts.flips_in_last_batch += last.len() as u64;
        self.flips = Flips { confirmed, last, is_correctable };
    }

    fn flip_bits_of(&mut self, piece: &Piece, mask: u8) {
        let at = (piece.from + self.rng.random_range(0..piece.bytes)) as u64;
        let file = disk::OpenOptions::new().read(true).write(true).open(&piece.path).expect("it was read");
        let mut byte = [0u8];
        file.read_exact_at(&mut byte, at).expect("turmoil reads");
        byte[0] ^= mask.rotate_left(self.rng.random_range(0..8));
        file.write_all_at(&byte, at).expect("turmoil writes");
        file.sync_all().expect("turmoil syncs");
    }

    /// Compares the recovered state with the acknowledged requests. Opening the log resolves earlier flips, so only
    /// this life must detect them and may lose data to them.
    fn check(&mut self, walog: &Walog, driver: &mut Driver, moved_on: bool) -> Result<(), Problem> {
        let flips = std::mem::take(&mut self.flips);
        let (quarantined, known) = (walog.quarantined(), walog.groups());
        let hit =
            |id: &GroupId, quarantine: &Quarantine| quarantine.group.map_or(!known.contains(id), |group| group == *id);
        let quarantined_groups =
            self.groups.keys().filter(|id| quarantined.iter().any(|quarantine| hit(id, quarantine)));
        let quarantined_groups: Vec<GroupId> = quarantined_groups.copied().collect();
        self.check_quarantine(&flips, &quarantined, &quarantined_groups)?;
        let full = matches!(walog.stats().space, Space::Full { .. });
        let is_kept = !walog.suspect_files().is_empty() || !Self::quarantined_files().is_empty();
        if !flips.confirmed.is_empty() && quarantined.is_empty() && !is_kept && !moved_on && !full {
            return Err(Problem::new(Kind::Unnoticed, format!("{flips:?}")));
        }
        for (id, model) in self.groups.iter_mut().filter(|(id, _)| !quarantined_groups.contains(id)) {
            let log = walog.group(*id);
            let found = Held::of(&log)?;
            for entry in found.entries.values() {
                self.report.digest =
                    crc_fast::crc32_iscsi(&[&self.report.digest.to_le_bytes()[..], &entry.body[..]].concat());
            }
            let committed = log.state().committed;
            if committed > model.committed {
                let what = format!("group {id}: commit mark {committed:?} was never saved");
                return Err(Problem::new(Kind::Misread, what));
            }
            model.committed = committed;
            // Only corruption of the last batch may be treated as a torn write.
            let survived = match (model.survived(found.clone(), FAILED - 1), flips.first_lost()) {
                (Err(_), Some(ordinal)) => {
                    self.report.flips_lost_last_batch += 1;
                    model.survived(found, ordinal - 1)
                }
                (survived, _) => survived,
            };
            survived.map_err(|problem| problem.at(format!("group {id}")))?;
        }
        self.report.quarantined += quarantined_groups.len() as u64;
        self.unknown_quarantined = quarantined.iter().any(|quarantine| quarantine.group.is_none());
        self.checked_batch = Image::read(DIR).pieces.iter().map(|piece| piece.ordinal).max().unwrap_or(0);
        self.replace(walog, driver, &quarantined_groups);
        Ok(())
    }

    /// Checks that every quarantine has a cause and that every group that lost a frame is quarantined. A group with a
    /// corrupt body may be served if it no longer needs that body, which the model checks.
    fn check_quarantine(
        &self,
        flips: &Flips,
        quarantined: &[Quarantine],
        quarantined_groups: &[GroupId],
    ) -> Result<(), Problem> {
        // A removal may be lost if it was not acknowledged or its batch looks torn.
        let is_lifted = |batch: u64| (WAITING + 1..flips.first_lost().unwrap_or(FAILED)).contains(&batch);
        let expected = |id: &GroupId| {
            self.quarantined_groups.get(id).is_some_and(|lifted| !is_lifted(lifted.load(Ordering::Relaxed)))
        };
        let fresh: Vec<&GroupId> = quarantined_groups.iter().filter(|id| !expected(id)).collect();
        let fresh_unknown =
            !self.unknown_quarantined && quarantined.iter().any(|quarantine| quarantine.group.is_none());
        let hit: Vec<GroupId> = flips.confirmed.iter().filter_map(|piece| piece.hit.group()).collect();
        let explained = if flips.only_bodies_of_groups() {
            !fresh_unknown && fresh.iter().all(|id| hit.contains(id))
        } else {
            true
        };
        if !explained {
            return Err(Problem::new(Kind::FalseAlarm, format!("{fresh:?} after {flips:?}: {}", quarantined[0])));
        }
        // After a corrupt roster, frames are skipped, so a flip in them need not be detected.
        let lost = flips
            .confirmed
            .iter()
            .filter(|piece| matches!(piece.hit, Hit::FrameHeader { .. }) && !flips.is_correctable);
        let missed = lost.filter_map(|piece| piece.hit.group()).find(|id| !quarantined_groups.contains(id));
        match missed {
            Some(id) if !flips.confirmed.iter().any(|piece| piece.hit.of_roster()) => {
                Err(Problem::new(Kind::Unnoticed, format!("group {id} is served after {flips:?}")))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Removes quarantined groups, as when other replicas have taken over.
    fn replace(&mut self, walog: &Walog, driver: &mut Driver, quarantined_groups: &[GroupId]) {
        self.quarantined_groups.clear();
        for id in quarantined_groups {
            let lifted = Arc::new(AtomicU64::new(WAITING));
            self.quarantined_groups.insert(*id, Arc::clone(&lifted));
            let last_batch = Arc::clone(&self.fs.last_batch);
            walog.group(*id).remove(Box::new(move |result| {
                let batch = if result.is_ok() { last_batch.load(Ordering::Relaxed) } else { FAILED };
                lifted.store(batch, Ordering::Relaxed);
            }));
            if let Some(model) = self.groups.get_mut(id) {
                model.forget();
            }
        }
        driver.step();
    }

    /// Whether a fault ended it.
    fn work(&mut self, walog: &Walog, driver: &mut Driver, with_faults: bool) -> Result<bool, Problem> {
        let full_from = if with_faults && self.rng.random_bool(0.4) { self.rng.random_range(0..120) } else { u64::MAX };
        for round in 1..5000 {
            self.fs.faults().full = (full_from..full_from.saturating_add(60)).contains(&round);
            let rejected = self.report.rejected_full;
            self.request(walog)?;
            if self.report.rejected_full > rejected && self.rng.random_bool(0.3) {
                self.purge_everything(walog);
            }
            if self.rng.random_bool(0.02) {
                walog.set_low_on_space(true);
            }
            let step = match self.rng.random_range(0..20) {
                0 => driver.idle(),
                1..8 => driver.step(),
                _ => Step::Idle,
            };
            if step == Step::Stopped {
                return Ok(true);
            }
            if !with_faults && round > 200 && self.did_enough() {
                break;
            }
        }
        Ok(driver.step() == Step::Stopped)
    }

    fn did_enough(&self) -> bool {
        let tally = self.tally();
        tally.appends >= APPENDS_MIN && tally.groups.len() == self.groups.len() && tally.purges > 0
    }

    fn request(&mut self, walog: &Walog) -> Result<(), Problem> {
        let nth = self.rng.random_range(0..self.groups.len());
        let Some((id, _)) = self.groups.iter().nth(nth) else { return Ok(()) };
        let log = walog.group(*id);
        match self.rng.random_range(0..100) {
            0..72 => self.append(&log),
            72..78 => {
                let vote = Bytes::from(format!("vote {}", self.rng.random::<u32>()));
                self.submit(&log, Op::Vote(vote));
            }
            78..83 => self.truncate(&log),
            83..95 => self.purge(&log),
            95..98 => self.commit(&log),
            _ => return self.read_back(&log),
        }
        Ok(())
    }

    fn append(&mut self, log: &GroupLog) {
        let rng = &mut self.rng;
        let Some(model) = self.groups.get_mut(&log.id()) else { return };
        model.term += u64::from(rng.random_bool(0.1));
        let first = model.held.last().map_or(0, |last| last.index + 1);
        let term = model.held.last().map_or(1, |last| last.term).max(model.term);
        let entries = (first..first + rng.random_range(1..4)).map(|index| {
            let body: Vec<u8> = (0..rng.random_range(0..1500)).map(|_| rng.random()).collect();
            Entry { id: LogId { term, index }, kind: rng.random(), body: Bytes::from(body) }
        });
        let entries = entries.collect();
        self.submit(log, Op::Append(entries));
    }

    fn truncate(&mut self, log: &GroupLog) {
        let held = &self.groups[&log.id()].held;
        let some: Vec<LogId> = held.entries.values().rev().take(6).map(|entry| entry.id).collect();
        if let Some(kept) = some.get(self.rng.random_range(0..6)) {
            self.submit(log, Op::Truncate(Some(*kept)));
        }
    }

    fn purge(&mut self, log: &GroupLog) {
        let held = &self.groups[&log.id()].held;
        let Some(last) = held.last() else { return };
        let some: Vec<LogId> = held.entries.values().rev().take(8).map(|entry| entry.id).collect();
        let beyond = LogId { index: last.index + 5, ..last };
        let upto =
            *some.get(self.rng.random_range(0..12)).unwrap_or(if self.rng.random_bool(0.1) { &beyond } else { &last });
        self.submit(log, Op::Purge(upto));
    }

    /// Purges every group completely, as callers do on a full disk.
    fn purge_everything(&mut self, walog: &Walog) {
        let lasts = self.groups.iter().filter_map(|(id, model)| Some((*id, model.held.last()?)));
        for (id, last) in lasts.collect::<Vec<_>>() {
            self.submit(&walog.group(id), Op::Purge(last));
        }
    }

    fn commit(&mut self, log: &GroupLog) {
        let Some(model) = self.groups.get_mut(&log.id()) else { return };
        if let Some(last) = model.held.last() {
            log.save_committed(last);
            model.committed = model.committed.max(Some(last));
        }
    }

    /// Checks that reads match the model, whether or not the entries are durable.
    fn read_back(&self, log: &GroupLog) -> Result<(), Problem> {
        match log.read(0..0, 0) {
            Ok(_) => {}
            // Its removal was rejected because the log is full.
            Err(LogError::Quarantined(_)) if self.quarantined_groups.contains_key(&log.id()) => return Ok(()),
            Err(LogError::Poisoned(reason)) => return Self::explained(reason),
            Err(error) => return Err(Problem::new(Kind::Misread, error.to_string())),
        }
        let found = Held::of(log)?;
        let right = found == self.groups[&log.id()].held;
        if right {
            Ok(())
        } else {
            Err(Problem::new(Kind::Misread, format!("group {} differs from the model", log.id())))
        }
    }

    fn submit(&mut self, log: &GroupLog, op: Op) {
        let id = log.id();
        let Some(model) = self.groups.get_mut(&id) else { return };
        let held_before = model.held.entries.len();
        let result_batch = model.submit(op.clone());
        let purges = u64::from(matches!(op, Op::Purge(_)) && model.held.entries.len() < held_before);
        let appends = if let Op::Append(entries) = &op { entries.len() as u64 } else { 0 };
        let rejected = Arc::new(AtomicBool::new(false));
        let (notify, full) = (Arc::clone(&result_batch), Arc::clone(&rejected));
        let (last_batch, tally) = (Arc::clone(&self.fs.last_batch), Arc::clone(&self.tally));
        let done: Done = Box::new(move |result| {
            full.store(matches!(result, Err(LogError::Full(_))), Ordering::Relaxed);
            let batch = if result.is_ok() { last_batch.load(Ordering::Relaxed).max(WAITING + 1) } else { FAILED };
            notify.store(batch, Ordering::Relaxed);
            if result.is_ok() {
                let mut tally = tally.lock().expect("the mutex is not poisoned");
                tally.appends += appends;
                tally.purges += purges;
                tally.groups.extend((appends > 0).then_some(id));
            }
        });
        match op {
            Op::Append(entries) if self.rng.random_bool(0.5) => log.append_reserved(entries, done),
            Op::Append(entries) => log.append(entries, done),
            Op::Truncate(kept) => log.truncate_after(kept, done),
            Op::Purge(upto) => log.purge(upto, done),
            Op::Vote(vote) => log.save_vote(vote, done),
        }
        if rejected.load(Ordering::Relaxed) {
            model.rejected();
            self.report.rejected_full += 1;
        }
    }
}
