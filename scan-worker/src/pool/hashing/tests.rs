//! Tests when scanned files are hashed, and with what result. The tests act as the scanners and their threads.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    os::unix::fs::FileExt as _,
    path::PathBuf,
    sync::Arc,
};

use corpus::{FileEntry, Manifest, Source};
use download::Buffer;
use futures::FutureExt as _;
use hashing::{BLOCK_BYTES, LANES, Lanes};
use scanner::{
    driver::WatchedFile,
    one_pass::OnePass,
    wire::{Cacheable, FINGERPRINT_CHUNK_BYTES as CHUNK, Hit, ScanOutcome},
};
use tempfile::TempDir;
use testkit::{Rng, eventually};
use types::{ContentHashes, CorpusId, Digest, FileOrdinal, LeaseId, Lock as _, Tenant};

use super::{Changed, Due, TURN_BYTES, Turn, Unhashed, file::allowed_wait};
use crate::{
    origin::Origin,
    pool::{
        Batch, FindingsBudget, Handle, Meter, Next, Queue, Reuse, SegmentFiles, SegmentMemory, Task, TaskOwner,
        plan::Pass, scanners::InFlight, spare::Role, task::FileSpace, threads::Seat, turns::Registration,
    },
};

const CORPUS: CorpusId = CorpusId(1);
const OTHER_CORPUS: CorpusId = CorpusId(2);
/// A batch weight that fits only one file.
const ONE_FILE: u64 = 1;

/// The hashes of files by name. A file that has changed since its scan has `None`.
type Hashed = BTreeMap<String, Option<ContentHashes>>;

/// A pool without threads, and the directory of its files.
struct Scene {
    pool: Handle,
    seat: Seat,
    dir: TempDir,
}

/// A queued task. Its files are named `JOB-ORDINAL`.
struct Job {
    task: Arc<Task>,
    expected: Hashed,
    _registration: Registration,
}

impl Scene {
    fn new() -> Self {
        let queue = Arc::new(Queue::new(Buffer::new(1 << 20)));
        queue.state.locked().unhashed.lanes = Some(Lanes::forced().with_break_even(2));
        let seat = Seat::new(Role::Regular, Arc::clone(&queue));
        let pool = Handle { queue, prefilter: true, memory: SegmentMemory::new(1) };
        Self { pool, seat, dir: tempfile::tempdir().unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes distinct files with these sizes, and queues a task for them.
    fn submit(&self, job: u64, corpus: CorpusId, sizes: &[usize]) -> Job {
        let mut rng = Rng::new(job);
        let mut entries = Vec::new();
        let mut expected = Hashed::new();
        for (ordinal, size) in sizes.iter().copied().enumerate() {
            let name = format!("{job}-{ordinal}");
            let content = random_bytes(&mut rng, size);
            fs::write(self.path(&name), &content).unwrap();
            entries.push(FileEntry { key: name.clone().into_bytes(), size: size as u64, etag: String::new() });
            expected.insert(name, Some(OnePass::hash(&content, true, &|| ())));
        }
        let manifest = Arc::new(Manifest { files: entries, discriminator: 0 });
        let source = Origin::Directory(Source::open(&format!("file://{}", self.dir.path().display())).unwrap());
        let reuse = Reuse::new(&self.pool, corpus, Digest::of(b"settings"), Vec::new(), &[], BTreeMap::new());
        let files = SegmentFiles { reuse: Some(Arc::new(reuse)), ..SegmentFiles::new(source, manifest, None, 1 << 30) };
        let pass = Pass { pass_targets: Vec::new(), files: files.ordinals().collect() };
        let owner =
            TaskOwner { tenant: Tenant::default(), meter: Meter::default(), lease: None, job: Some(lease(job)) };
        let (task, _) = Task::new(owner, files, Vec::new(), vec![pass], FindingsBudget::default());
        let registration = self.pool.register(lease(job), corpus, false);
        self.pool.submit(Arc::clone(&task));
        Job { task, expected, _registration: registration }
    }

    /// Scans the job's next ready file, and leaves out its hashes.
    fn scan_file(&self, job: &Job) -> Unhashed {
        self.scan_file_with_hits(job, Vec::new())
    }

    fn scan_file_with_hits(&self, job: &Job, hits: Vec<Hit>) -> Unhashed {
        let Batch { task, pass, pass_targets, program, files, .. } = job.task.take_batch(ONE_FILE).unwrap();
        let [file] = files[..] else { panic!("{files:?}") };
        let key = &job.task.files.manifest.files[file.0 as usize].key;
        let path = self.path(str::from_utf8(key).unwrap());
        let reuse = job.task.files.reuse.as_ref().unwrap();
        let context = InFlight {
            task,
            pass,
            pass_targets,
            program,
            file,
            open: WatchedFile::new(File::open(&path).unwrap()).unwrap(),
            copied: None,
            probe: reuse.prepare(&job.task.files, file, key, None, true),
            space: FileSpace::default(),
            defers_hashes: true,
            reservation: None,
        };
        let content = fs::read(&path).unwrap();
        let outcome = ScanOutcome::Scanned {
            size: content.len() as u64,
            hashes: None,
            hits,
            rule_failures: Vec::new(),
            unpacked: None,
            output: Vec::new(),
            signature: Vec::new(),
            cacheable: Some(Cacheable { fingerprint: reuse.key.fingerprint(&content), candidates: BTreeSet::new() }),
            packed_programs: 0,
        };
        assert!(Unhashed::is_deferred(&context, &outcome));
        Unhashed::new(context, outcome)
    }

    /// Scans `count` of the job's files, and then adds them to the backlog.
    fn scan(&self, job: &Job, count: usize) {
        let files = (0..count).map(|_| self.scan_file(job)).collect();
        self.pool.queue.add_unhashed(files);
    }

    fn due(&self) -> Option<Due> {
        self.pool.queue.state.locked().due_hashes(&self.pool.queue.buffer)
    }

    /// Returns the number of bytes that each file in the backlog has yet to hash.
    fn backlog(&self) -> Vec<usize> {
        let state = self.pool.queue.state.locked();
        state.unhashed.files.iter().map(|file| usize::try_from(file.remaining_bytes()).unwrap()).collect()
    }

    fn take_turn(&self) -> Turn {
        assert!(self.due().is_some(), "the thread would wait forever");
        let Next::Hash(turn) = self.pool.queue.next(true, ONE_FILE) else { panic!("expected a turn") };
        turn
    }

    /// Runs one turn, and adds the files that it finishes to `hashed`. Returns the number of bytes hashed in lanes.
    fn run_turn(&self, hashed: &mut Hashed) -> u64 {
        self.take_turn().run(&self.seat, |context, outcome| record(hashed, context, outcome))
    }

    /// Returns the names of the scene's files that this process has open.
    fn open_files(&self) -> BTreeSet<String> {
        let dir = self.dir.path().canonicalize().unwrap();
        let name = |descriptor: fs::DirEntry| {
            let target = fs::read_link(descriptor.path()).ok()?;
            Some(target.strip_prefix(&dir).ok()?.to_str()?.to_owned())
        };
        fs::read_dir("/proc/self/fd").unwrap().flatten().filter_map(name).filter(|name| !name.is_empty()).collect()
    }
}

fn lease(index: u64) -> LeaseId {
    LeaseId { index, slot: 0 }
}

fn random_bytes(rng: &mut Rng, size: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    while bytes.len() < size {
        bytes.extend_from_slice(&rng.next_u64().to_le_bytes());
    }
    bytes.truncate(size);
    bytes
}

/// Offers a finished file's result to the cache, and adds its hashes to `hashed`.
fn record(hashed: &mut Hashed, context: InFlight, outcome: Result<ScanOutcome, Changed>) {
    let InFlight { task, file, probe, .. } = context;
    let hashes = match &outcome {
        Ok(outcome @ ScanOutcome::Scanned { hashes: Some(hashes), .. }) => {
            assert!(task.files.reuse.as_ref().unwrap().record(probe.unwrap(), outcome).is_empty());
            Some(*hashes)
        }
        Ok(other) => panic!("expected hashes: {other:?}"),
        Err(Changed) => None,
    };
    let name = String::from_utf8(task.files.manifest.files[file.0 as usize].key.clone()).unwrap();
    assert!(hashed.insert(name, hashes).is_none(), "a file has two results");
}

#[test]
fn files_of_two_tasks_get_their_hashes_across_turns() {
    let scene = Scene::new();
    let above_limit = usize::try_from(TURN_BYTES).unwrap() + 2 * CHUNK + 1;
    let first_sizes = [55, 56, 63, 64, CHUNK - 1, CHUNK + 1, CHUNK + 64, above_limit];
    let second_sizes = [1, 65, 127, 128, CHUNK - 64, CHUNK, CHUNK + 63, 2 * CHUNK];
    let first = scene.submit(1, CORPUS, &first_sizes);
    let second = scene.submit(2, CORPUS, &second_sizes);
    scene.scan(&first, first_sizes.len());
    scene.scan(&second, second_sizes.len());

    let mut hashed = Hashed::new();
    let mut bytes = scene.run_turn(&mut hashed);
    assert_eq!(scene.backlog().len(), 1, "only the longest file needs another turn");
    bytes += scene.run_turn(&mut hashed);

    let expected: Hashed = first.expected.into_iter().chain(second.expected).collect();
    assert_eq!(hashed, expected);
    let blocks: usize = first_sizes.iter().chain(&second_sizes).map(|size| size / BLOCK_BYTES).sum();
    assert_eq!(bytes, (blocks * BLOCK_BYTES) as u64, "each block is hashed once");
    assert!(scene.backlog().is_empty());
    assert!(scene.open_files().is_empty());
}

#[test]
fn file_that_is_rewritten_or_truncated_after_its_scan_has_changed() {
    let scene = Scene::new();
    let size = CHUNK + 100;
    let job = scene.submit(1, CORPUS, &[size; 4]);
    scene.scan(&job, 4);
    let open = |name: &str| File::options().write(true).open(scene.path(name)).unwrap();
    let flip_bit = |name: &str, offset: usize| {
        let byte = fs::read(scene.path(name)).unwrap()[offset];
        open(name).write_all_at(&[byte ^ 1], offset as u64).unwrap();
    };
    flip_bit("1-0", 0);
    flip_bit("1-1", size - 1);
    open("1-2").set_len(size as u64 - 1).unwrap();

    let mut hashed = Hashed::new();
    scene.run_turn(&mut hashed);

    assert_eq!(hashed.into_values().collect::<Vec<_>>(), [None, None, None, job.expected["1-3"]]);
}

#[test]
fn fewer_files_than_lanes_wait_only_while_their_corpus_has_ready_files() {
    let scene = Scene::new();
    let mut sizes = [1024; LANES + 1];
    sizes[0] = 5000;
    let first = scene.submit(1, CORPUS, &sizes);
    let second = scene.submit(2, CORPUS, &[2000]);
    let _other = scene.submit(3, OTHER_CORPUS, &[1024]);
    let mut hashed = Hashed::new();

    scene.scan(&first, LANES - 1);
    assert_eq!(scene.due(), None);
    scene.scan(&first, 1);
    assert_eq!(scene.due(), Some(Due { corpus: CORPUS, min_files: LANES }));
    scene.run_turn(&mut hashed);
    assert_eq!(scene.backlog(), [5000 - 1024], "the turn ends when it cannot fill the lanes");

    scene.scan(&first, 1);
    assert_eq!(scene.due(), None, "another task of the corpus has a ready file");
    scene.scan(&second, 1);
    assert_eq!(scene.due(), Some(Due { corpus: CORPUS, min_files: 1 }));
    scene.run_turn(&mut hashed);
    let expected: Hashed = first.expected.into_iter().chain(second.expected).collect();
    assert_eq!(hashed, expected);
}

#[test]
fn larger_file_is_overdue_later_up_to_a_limit() {
    assert_eq!([1, 63, 64, 200, 4_096].map(|mib| allowed_wait(mib << 20).as_secs()), [2, 2, 3, 5, 5]);
}

#[test]
fn scans_end_once_all_files_wait_for_hashes_and_cannot_fill_the_lanes() {
    let scene = Scene::new();
    let have_ended = |job: &Job| job.task.scans_ended().now_or_never().is_some();
    let few = scene.submit(1, CORPUS, &[1024, 2048, 3072]);
    scene.scan(&few, 1);
    assert!(!have_ended(&few), "files are queued");
    let in_scanner = few.task.take_batch(ONE_FILE).unwrap();
    scene.scan(&few, 1);
    assert!(!have_ended(&few), "a file is being scanned");
    scene.pool.queue.give_back(in_scanner);
    scene.scan(&few, 1);
    assert!(have_ended(&few));

    let many = scene.submit(2, CORPUS, &[1024; LANES]);
    scene.scan(&many, LANES);
    assert!(!have_ended(&many));

    let noisy = scene.submit(3, CORPUS, &[1024; 5]);
    let (namespace, rule, metadata, matches, member) = Default::default();
    let tags = vec!["t".repeat(220 << 10)];
    let hit = Hit { part: 0, namespace, rule, tags, metadata, matches, truncated: false, member };
    let _files = [(); 5].map(|()| scene.scan_file_with_hits(&noisy, vec![hit.clone()]));
    assert!(!have_ended(&noisy), "the findings will need a budget");
}

#[test]
fn live_scan_overtakes_a_due_turn_without_starving_it() {
    let scene = Scene::new();
    let hunt = scene.submit(1, CORPUS, &[1024; LANES + 1]);
    scene.scan(&hunt, LANES);
    assert!(matches!(scene.pool.queue.next(false, ONE_FILE), Next::Nothing), "a busy scanner gets no more files");
    let _priority = scene.pool.prioritize(lease(2));
    let live = scene.submit(2, CORPUS, &[1024; 4]);
    let open = File::open(scene.path("1-0")).unwrap();
    assert_eq!([&hunt, &live].map(|job| job.task.may_defer_hashes(FileOrdinal(0), &open)), [true, false]);

    let next = || match scene.pool.queue.next(true, ONE_FILE) {
        Next::Batch(batch) if Arc::ptr_eq(&batch.task, &live.task) => "live",
        Next::Batch(_) => "hunt",
        Next::Hash(_) => "turn",
        Next::Waited(..) | Next::Nothing | Next::Stop => "none",
    };
    assert_eq!([(); 6].map(|()| next()), ["live", "live", "live", "turn", "live", "hunt"]);
}

#[test]
fn files_of_a_size_wait_only_until_the_first_of_them_is_recorded() {
    let scene = Scene::new();
    let size = 128 << 10;
    let job = scene.submit(1, CORPUS, &[size, size, size, 1024]);
    let other = scene.submit(2, OTHER_CORPUS, &[size]);
    scene.scan(&job, 1);
    scene.scan(&job, 1);
    assert_eq!(scene.backlog(), [size, 1024], "a file of another size overtakes");
    assert!(job.task.take_batch(ONE_FILE).is_none());
    assert!(other.task.has_ready_files(), "corpora share no results");

    let mut hashed = Hashed::new();
    scene.take_turn().run(&scene.seat, |context, outcome| {
        assert!(!job.task.has_ready_files(), "a copy would find no result");
        record(&mut hashed, context, outcome);
    });

    // The size is now known, so the second file does not delay the third.
    scene.scan(&job, 1);
    assert!(job.task.has_ready_files());
    scene.scan(&job, 1);
    scene.run_turn(&mut hashed);
    assert_eq!(hashed, job.expected);
}

#[test]
fn files_of_a_blocked_thread_return_to_the_backlog_with_their_progress() {
    let scene = Scene::new();
    let job = scene.submit(1, CORPUS, &[1024, 2 * CHUNK + 1, 3 * CHUNK]);
    scene.scan(&job, 3);
    let replacement = Seat::new(Role::Regular, Arc::clone(&scene.pool.queue));

    let mut hashed = Hashed::new();
    let bytes = scene.take_turn().run(&scene.seat, |context, outcome| {
        // The thread is blocked in closing the shortest file.
        scene.seat.return_unhashed();
        assert_eq!(scene.backlog(), [3 * CHUNK - 1024, 2 * CHUNK + 1 - 1024]);
        scene.take_turn().run(&replacement, |context, outcome| record(&mut hashed, context, outcome));
        record(&mut hashed, context, outcome);
    });

    assert_eq!(bytes, 3 * 1024);
    assert_eq!(hashed, job.expected);
    assert!(scene.backlog().is_empty());
}

#[test]
fn files_of_a_cancelled_task_leave_the_backlog_and_are_closed() {
    let scene = Scene::new();
    let cancelled = scene.submit(1, CORPUS, &[1024; 3]);
    let running = scene.submit(2, CORPUS, &[2000]);
    scene.scan(&cancelled, 2);
    scene.scan(&running, 1);
    let late = scene.scan_file(&cancelled);
    assert_eq!(scene.open_files().len(), 4);

    scene.pool.cancel(&cancelled.task);
    assert_eq!(scene.backlog(), [2000]);
    scene.pool.queue.add_unhashed(vec![late]);
    assert_eq!(scene.backlog(), [2000]);
    eventually("only the running task's file is open", || scene.open_files() == BTreeSet::from(["2-0".to_owned()]));

    let mut hashed = Hashed::new();
    scene.run_turn(&mut hashed);
    assert_eq!(hashed, running.expected);
}
