//! Tests which files exist after merges, power cuts and failed writes.

use fanfare_host::{Faults, FaultyDisk, JournalDisk, Operation, SeededRng, replace_file};
use fanfare_store::{Access, Merge};

use super::*;

const CHECKPOINT: &str = "/tables/checkpoint";

/// The owner of a directory. Its checkpoint file has an index into `checkpoints`.
#[derive(Default)]
struct Owner {
    /// The tables of each checkpoint that it has started to write, and the records in them.
    checkpoints: Vec<(Vec<Listing>, Records)>,
}

impl Owner {
    /// Flushes three tables and merges them. Calls `on_durable` after each checkpoint.
    fn run(&mut self, disk: &Arc<dyn Disk>, mut on_durable: impl FnMut()) -> io::Result<()> {
        let (cache, dir) = (Arc::new(Cache::new(0)), Path::new(DIR));
        let (directory, mut tables) = Directory::open(Arc::clone(disk), cache, dir, &[])?;
        let mut all = Records::new();
        for step in 0..4 {
            if step < 3 {
                let records = numbered(5 - step, 6, 3_000 + step as usize);
                tables.push(try_write(&directory, Kind::Rows, &records)?);
                all.extend(records);
            } else {
                let merged = collect(Merge::new(&tables, b"", Access::Uncached));
                let merged = merged.into_iter().collect();
                tables = vec![try_write(&directory, Kind::Rows, &merged)?];
            }
            directory.checkpoint(&tables, |listed| {
                self.checkpoints.push((listed, all.clone()));
                replace_file(&**disk, dir, Path::new(CHECKPOINT), &[step as u8])
            })?;
            on_durable();
            directory.remove_unused()?;
        }
        Ok(())
    }

    /// Restarts on `disk`, which must have the first `durable` checkpoints' records and no others.
    fn check_restart(&self, disk: &Arc<dyn Disk>, durable: usize) {
        let found = read_file(&**disk, Path::new(CHECKPOINT), 1).ok();
        let found = found.map(|bytes| usize::from(bytes[0]));
        assert!(found.map_or(0, |index| index + 1) >= durable);
        let (listed, records) =
            found.map_or_else(Default::default, |at| self.checkpoints[at].clone());
        let (directory, tables) = open(disk, &listed);
        let read = collect(Merge::new(&tables, b"", Access::Uncached));
        assert!(read.into_iter().eq(records));
        assert!(tables.iter().all(|table| table.verify().is_ok()));
        assert_eq!(table_count(&**disk), listed.len());
        try_write(&directory, Kind::Rows, &numbered(1, 6, 1)).expect("it can continue");
    }
}

fn table_count(disk: &dyn Disk) -> usize {
    let is_table = |path: &PathBuf| path.extension().is_some_and(|end| end == "rows");
    paths(disk).into_iter().filter(is_table).count()
}

#[test]
fn the_power_may_go_off_at_any_call() {
    let journal = JournalDisk::new(new_disk(), Path::new(DIR)).unwrap();
    let (mut owner, mut durable_at) = (Owner::default(), Vec::new());
    let disk: Arc<dyn Disk> = Arc::new(journal.clone());
    owner
        .run(&disk, || durable_at.push(journal.calls()))
        .unwrap();
    for calls in 0..=journal.calls() {
        let durable = durable_at.iter().filter(|at| **at <= calls).count();
        for seed in 0..16 {
            println!("seed {seed}: {}", journal.describe_calls(calls, 3));
            let rng = SeededRng::new(seed);
            let keep = || seed == 1 || (seed > 1 && rng.below(2) == 0);
            let disk: Arc<dyn Disk> = Arc::new(journal.cut(calls).disk(keep));
            owner.check_restart(&disk, durable);
        }
    }
}

#[test]
fn any_write_may_fail() {
    use Operation::{Create, Remove, Rename, Sync, SyncDir, Write};
    for operation in [Create, Write, Sync, SyncDir, Rename, Remove] {
        for nth in 1.. {
            let (below, faults) = (new_disk(), Faults::default());
            faults.fail(operation, nth, io::ErrorKind::StorageFull);
            let disk: Arc<dyn Disk> = Arc::new(FaultyDisk::new(below.clone(), faults.clone()));
            let (mut owner, mut durable) = (Owner::default(), 0);
            let result = owner.run(&disk, || durable += 1);
            owner.check_restart(&below, durable);
            assert_eq!(result.is_ok(), faults.count(operation) < nth);
            if result.is_ok() {
                break;
            }
        }
    }
}

#[test]
fn a_file_stays_while_it_is_written_read_or_listed() {
    let disk = new_disk();
    let (directory, _) = open(&disk, &[]);
    let write = || try_write(&directory, Kind::Rows, &numbered(3, 6, 1)).unwrap();
    directory.checkpoint(&[write()], |_| Ok(())).unwrap();
    let reader = write().scan(b"", Access::Disk);
    let writer = directory.create(Kind::Rows, 1..=1, &Id(1));
    assert_eq!(directory.remove_unused().unwrap(), 2);
    assert_eq!(collect(reader).len(), 3);
    assert_eq!(directory.remove_unused().unwrap(), 1);
    drop(writer);
    assert_eq!(directory.remove_unused().unwrap(), 0);
    assert_eq!(paths(&*disk), [Path::new("/tables/0000000001.rows")]);
}

#[test]
fn after_a_failed_checkpoint_the_tables_of_both_stay() {
    let disk = new_disk();
    let (directory, _) = open(&disk, &[]);
    let checkpoint = |result: io::Result<()>| {
        let table = try_write(&directory, Kind::Rows, &numbered(3, 6, 1)).unwrap();
        directory.checkpoint(&[table], |_| result).ok();
        directory.remove_unused().unwrap();
        table_count(&*disk)
    };
    assert_eq!(checkpoint(Ok(())), 1);
    assert_eq!(checkpoint(Err(io::ErrorKind::StorageFull.into())), 2);
    assert_eq!(checkpoint(Ok(())), 1);
}

#[test]
fn files_that_are_not_tables_are_left_alone() {
    let disk = new_disk();
    for name in ["0000000001.rows.bak", "0000000002.snap", "3.rows", "notes"] {
        overwrite(&*disk, &Path::new(DIR).join(name), b"");
    }
    open(&disk, &[]);
    assert_eq!(paths(&*disk).len(), 4);
}

#[test]
fn a_temporary_read_error_fails_an_import_instead_of_damaging_the_copy() {
    let faults = Faults::default();
    let disk: Arc<dyn Disk> = Arc::new(FaultyDisk::new(new_disk(), faults.clone()));
    let table = try_write(&open(&disk, &[]).0, Kind::Rows, &numbered(5, 6, 100)).unwrap();
    let (target, _) = open(&new_disk(), &[]);
    faults.fail(Operation::Read, 1, io::ErrorKind::TimedOut);
    assert!(target.import(&table).is_err());
    target.import(&table).unwrap().verify().unwrap();
}
