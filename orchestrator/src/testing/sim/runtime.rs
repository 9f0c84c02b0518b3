//! A single-threaded async runtime on virtual time, used by openraft and the rest of the simulation.
//!
//! The seed chooses which ready task runs next. When none is ready, time jumps to the next timer. Each task belongs to
//! the member that spawned it, so that a crash drops all of that member's tasks at once.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fmt,
    future::{Future, poll_fn},
    mem,
    ops::{Add, AddAssign, Sub, SubAssign},
    pin::{Pin, pin},
    sync::{Arc, Mutex},
    task::{Context, Poll, Wake, Waker},
    time::Duration,
};

use openraft::{async_runtime::AsyncRuntime, impls::TokioRuntime, rt::deterministic_rng::DeterministicRng};
use testkit::Rng;
use tokio::sync::oneshot;
use types::Lock as _;

/// The simulated runtime. openraft's random numbers also come from the seed.
pub type Runtime = DeterministicRng<VirtualRuntime>;

/// IDs of the ready tasks. Sorting keeps runs reproducible, because tasks may be woken in a nondeterministic order.
type Ready = Arc<Mutex<BTreeSet<u64>>>;
type Task = Pin<Box<dyn Future<Output = ()> + Send>>;
type Inspector = Box<dyn FnMut(u64)>;

/// Task ID of the main future.
const MAIN: u64 = 0;
/// The initial virtual time. It is late enough that durations can be subtracted from it.
const START: Duration = Duration::from_secs(1_000_000);

thread_local! {
    static EXECUTOR: RefCell<Executor> = RefCell::new(Executor::new(0));
    static INSPECTOR: RefCell<Option<Inspector>> = const { RefCell::new(None) };
}

struct Executor {
    now: Duration,
    /// Tasks and their owners, by task ID.
    tasks: BTreeMap<u64, (u64, Task)>,
    last_task: u64,
    timers: BTreeMap<(Duration, u64), Waker>,
    last_timer: u64,
    ready: Ready,
    /// Owner of the running task.
    owner: u64,
    /// Maps each paused process to the IDs of its ready tasks. These tasks cannot run until the process resumes.
    frozen: BTreeMap<u64, Vec<u64>>,
    rng: Rng,
}

impl Executor {
    fn new(seed: u64) -> Self {
        Self {
            now: START,
            tasks: BTreeMap::new(),
            last_task: MAIN,
            timers: BTreeMap::new(),
            last_timer: 0,
            ready: Ready::default(),
            owner: 0,
            frozen: BTreeMap::new(),
            rng: Rng::new(seed),
        }
    }
}

fn with<T>(act: impl FnOnce(&mut Executor) -> T) -> T {
    EXECUTOR.with_borrow_mut(act)
}

/// Runs `main` and its tasks on a fresh executor. Calls `inspect` with a task's owner after each of its steps.
pub(super) fn run<T>(seed: u64, main: impl Future<Output = T>, inspect: impl FnMut(u64) + 'static) -> T {
    let before = EXECUTOR.replace(Executor::new(seed));
    drop(before);
    INSPECTOR.set(Some(Box::new(inspect)));
    let mut runtime = Runtime::new(1);
    runtime.set_seed(seed);
    let done = runtime.block_on(main);
    INSPECTOR.set(None);
    let rest = EXECUTOR.replace(Executor::new(0));
    drop(rest); // outside the borrow, because dropping a task may wake others
    done
}

/// Runs `future`, but stops at the first wake-up at which `is_done` returns `true`. Does not affect the schedule.
pub(super) async fn until(is_done: impl Fn() -> bool, future: impl Future<Output = ()>) {
    let mut future = Box::pin(future);
    poll_fn(|context| if is_done() { Poll::Ready(()) } else { future.as_mut().poll(context) }).await;
}

/// Spawns a task that belongs to `owner`. Its child tasks inherit that owner.
pub(super) fn spawn_for(owner: u64, task: impl Future<Output = ()> + Send + 'static) {
    let before = with(|executor| mem::replace(&mut executor.owner, owner));
    drop(Runtime::spawn(task));
    with(|executor| executor.owner = before);
}

/// Drops all tasks of `owner`.
pub(super) fn abort_tasks(owner: u64) {
    let ended: Vec<_> =
        with(|executor| executor.tasks.extract_if(.., |_, (task_owner, _)| *task_owner == owner).collect());
    drop(ended);
}

/// Pauses all tasks of `owner`, as on a stalled machine. Messages to them are queued.
pub(super) fn freeze(owner: u64) {
    with(|executor| {
        executor.frozen.entry(owner).or_default();
    });
}

pub(super) fn is_frozen(owner: u64) -> bool {
    with(|executor| executor.frozen.contains_key(&owner))
}

/// Resumes the tasks of `owner`.
pub(super) fn thaw(owner: u64) {
    let (parked, ready) = with(|executor| (executor.frozen.remove(&owner), Arc::clone(&executor.ready)));
    for task in parked.unwrap_or_default() {
        Arc::new(TaskWaker { task, ready: Arc::clone(&ready) }).wake();
    }
}

struct TaskWaker {
    task: u64,
    ready: Ready,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.ready.locked().insert(self.task);
    }
}

/// Polls one ready task, or advances time if there is none. Sets `done` when `main` completes.
fn step<F: Future>(main: Pin<&mut F>, done: &mut Option<F::Output>) {
    let ready = with(|executor| Arc::clone(&executor.ready));
    let next = {
        let mut ready = ready.locked();
        let position = with(|executor| executor.rng.below(ready.len().max(1) as u64));
        let next = usize::try_from(position).ok().and_then(|position| ready.iter().nth(position).copied());
        next.inspect(|task| {
            ready.remove(task);
        })
    };
    let Some(number) = next else { return advance_time() };
    let waker = Waker::from(Arc::new(TaskWaker { task: number, ready }));
    let mut context = Context::from_waker(&waker);
    if number == MAIN {
        if let Poll::Ready(value) = main.poll(&mut context) {
            *done = Some(value);
        }
        return;
    }
    let taken = with(|executor| {
        let owner = executor.tasks.get(&number)?.0;
        match executor.frozen.get_mut(&owner) {
            Some(parked) => {
                parked.push(number);
                None
            }
            None => executor.tasks.remove(&number),
        }
    });
    let Some((owner, mut task)) = taken else { return };
    let before = with(|executor| mem::replace(&mut executor.owner, owner));
    let ended = task.as_mut().poll(&mut context).is_ready();
    with(|executor| executor.owner = before);
    if !ended {
        with(|executor| executor.tasks.insert(number, (owner, task)));
    }
    INSPECTOR.with_borrow_mut(|inspect| inspect.as_mut().map(|inspect| inspect(owner)));
}

fn advance_time() {
    let due = with(|executor| {
        let ((first, _), _) =
            executor.timers.first_key_value().expect("deadlock: no task is ready and no timer is set");
        executor.now = executor.now.max(*first);
        let later = executor.timers.split_off(&(executor.now + Duration::from_nanos(1), 0));
        mem::replace(&mut executor.timers, later)
    });
    due.into_values().for_each(Waker::wake);
}

#[derive(Debug)]
pub struct VirtualRuntime;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct VirtualInstant(Duration);

pub struct Sleep {
    deadline: Duration,
    /// The ID of the timer, once one is set.
    timer: Option<u64>,
}

pub struct Timeout<T> {
    future: Pin<Box<T>>,
    end: Sleep,
}

pub struct JoinHandle<T>(oneshot::Receiver<T>);

#[derive(Debug)]
pub struct Aborted;

impl fmt::Display for Aborted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the task was aborted or timed out")
    }
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        with(|executor| {
            if executor.now >= self.deadline {
                return Poll::Ready(());
            }
            executor.last_timer += 1;
            let timer = *self.timer.get_or_insert(executor.last_timer);
            executor.timers.insert((self.deadline, timer), context.waker().clone());
            Poll::Pending
        })
    }
}

/// Cancels the timer. Most timeouts never expire, and each would otherwise wake its task for nothing.
impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some(timer) = self.timer {
            // This fails if the thread is exiting and drops the executor's tasks.
            drop(EXECUTOR.try_with(|executor| executor.borrow_mut().timers.remove(&(self.deadline, timer))));
        }
    }
}

impl<T: Future> Future for Timeout<T> {
    type Output = Result<T::Output, Aborted>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        if let Poll::Ready(value) = self.future.as_mut().poll(context) {
            return Poll::Ready(Ok(value));
        }
        Pin::new(&mut self.end).poll(context).map(|()| Err(Aborted))
    }
}

impl<T> Future for JoinHandle<T> {
    type Output = Result<T, Aborted>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.0).poll(context).map_err(|_| Aborted)
    }
}

impl AsyncRuntime for VirtualRuntime {
    type JoinError = Aborted;
    type JoinHandle<T: Send + 'static> = JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = VirtualInstant;
    type TimeoutError = Aborted;
    type Timeout<R, T: Future<Output = R> + Send> = Timeout<T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        let (done, joined) = oneshot::channel();
        let task = Box::pin(async move { drop(done.send(future.await)) }); // the join handle may have been dropped
        let (number, ready) = with(|executor| {
            executor.last_task += 1;
            executor.tasks.insert(executor.last_task, (executor.owner, task));
            (executor.last_task, Arc::clone(&executor.ready))
        });
        Arc::new(TaskWaker { task: number, ready }).wake();
        JoinHandle(joined)
    }

    fn sleep(duration: Duration) -> Sleep {
        Sleep { deadline: with(|executor| executor.now + duration), timer: None }
    }

    fn sleep_until(deadline: VirtualInstant) -> Sleep {
        Sleep { deadline: deadline.0, timer: None }
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), end: Self::sleep(duration) }
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: VirtualInstant, future: F) -> Timeout<F> {
        Timeout { future: Box::pin(future), end: Self::sleep_until(deadline) }
    }

    fn is_panic(_: &Aborted) -> bool {
        false // a panic ends the simulation
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        unreachable!("random numbers come from the seed, see `Runtime`")
    }

    fn new(_threads: usize) -> Self {
        Self
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        let mut main = pin!(future);
        let ready = with(|executor| Arc::clone(&executor.ready));
        Arc::new(TaskWaker { task: MAIN, ready }).wake();
        let mut done = None;
        while done.is_none() {
            step(main.as_mut(), &mut done);
        }
        done.expect("the main future has completed")
    }
}

impl openraft::Instant for VirtualInstant {
    fn now() -> Self {
        Self(with(|executor| executor.now))
    }

    fn checked_add(&self, duration: Duration) -> Option<Self> {
        self.0.checked_add(duration).map(Self)
    }

    fn checked_sub(&self, duration: Duration) -> Option<Self> {
        self.0.checked_sub(duration).map(Self)
    }
}

impl VirtualInstant {
    /// Returns the time since the start of the simulation.
    pub(super) fn since_start(self) -> Duration {
        self.0.saturating_sub(START)
    }
}

impl Add<Duration> for VirtualInstant {
    type Output = Self;
    fn add(self, time: Duration) -> Self {
        Self(self.0 + time)
    }
}

impl AddAssign<Duration> for VirtualInstant {
    fn add_assign(&mut self, time: Duration) {
        self.0 += time;
    }
}

impl Sub<Duration> for VirtualInstant {
    type Output = Self;
    fn sub(self, time: Duration) -> Self {
        Self(self.0 - time)
    }
}

impl Sub for VirtualInstant {
    type Output = Duration;
    fn sub(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }
}

impl SubAssign<Duration> for VirtualInstant {
    fn sub_assign(&mut self, time: Duration) {
        self.0 -= time;
    }
}

#[test]
fn finished_timeout_leaves_no_timer() {
    let main = async {
        Runtime::timeout(Duration::from_secs(60), Runtime::sleep(Duration::from_secs(1))).await.unwrap();
        with(|executor| executor.timers.len())
    };
    assert_eq!(run(1, main, |_| {}), 0);
}
