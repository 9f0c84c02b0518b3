use std::{
    pin::Pin,
    task::{Context, Poll, Waker},
};

use tokio::task::{JoinSet, yield_now};

use super::*;

/// A charge that has been queued.
struct Request(Pin<Box<dyn Future<Output = Result<Charge, Busy>>>>);

impl Request {
    fn waiting(account: Account, mib: usize) -> Self {
        let mut request = Self(Box::pin(async move { account.charge(mib * MIB).await }));
        assert!(request.poll().is_none(), "{mib} MiB were granted at once");
        request
    }

    fn poll(&mut self) -> Option<Charge> {
        match self.0.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(charge) => Some(charge.unwrap()),
            Poll::Pending => None,
        }
    }
}

fn budget() -> Budget {
    Budget::new(DEFAULT_BYTES)
}

async fn take(budget: &Budget, owner: &str, mib: usize) -> Charge {
    budget.account(owner).with_max_wait(Duration::ZERO).charge(mib * MIB).await.unwrap()
}

#[tokio::test]
async fn full_share_refuses_only_the_large_requests_of_its_owner() {
    let budget = budget();
    let _held = [take(&budget, "red", 64).await, take(&budget, "red", 64).await];
    assert_eq!(budget.account("red").with_max_wait(Duration::ZERO).charge(2 * MIB).await.unwrap_err(), Busy);

    let _queued = Request::waiting(budget.account("red"), 2);
    let _others = [take(&budget, "red", 1).await, take(&budget, "blue", 64).await];
    assert_eq!(budget.usage(), Usage { capacity: 256 * MIB, used: 193 * MIB, waiting: 1, refused: 1 });
}

#[tokio::test]
async fn owner_that_holds_least_goes_first_and_is_not_overtaken() {
    let budget = budget();
    let (_red, first, second) =
        (take(&budget, "red", 96).await, take(&budget, "green", 48).await, take(&budget, "green", 48).await);
    let mut red = Request::waiting(budget.account("red"), 8);
    let mut blue = Request::waiting(budget.account("blue"), 64);
    drop(first);
    assert!(red.poll().is_none() && blue.poll().is_none());
    drop(second);
    assert!(blue.poll().is_some() && red.poll().is_some());
}

#[tokio::test]
async fn requests_beyond_the_capacity_run_one_at_a_time_and_let_others_pass() {
    let budget = budget();
    let first = take(&budget, "red", 1_000).await;
    let mut second = Request::waiting(budget.account("red"), 1_000);
    drop([take(&budget, "red", 1).await, take(&budget, "red", 32).await, take(&budget, "blue", 64).await]);
    assert!(second.poll().is_none());
    drop(first);
    assert_eq!(second.poll().unwrap().bytes(), 1_000 * MIB);
}

#[tokio::test]
async fn nested_charges_finish_within_the_share_plus_one_request() {
    let budget = budget();
    let mut requests = JoinSet::new();
    for _ in 0..32 {
        let budget = budget.clone();
        requests.spawn(budget.background().scope(async move {
            let _outer = charge(32 * MIB).await.unwrap();
            yield_now().await;
            let _inner = charge(48 * MIB).await.unwrap();
            yield_now().await;
            budget.usage().used
        }));
    }
    let peaks = timeout(Duration::from_secs(60), requests.join_all()).await.unwrap();
    assert_eq!(peaks.into_iter().max(), Some((128 + 48) * MIB));
    assert_eq!(budget.usage().used, 0);
}

#[tokio::test]
async fn cancelled_charge_leaves_nothing_behind() {
    let budget = budget();
    let held = take(&budget, "red", 128).await;
    let [queued, granted] = [8, 8].map(|mib| Request::waiting(budget.account("red"), mib));
    drop((queued, held));
    assert_eq!((budget.usage().used, budget.usage().waiting), (8 * MIB, 0));
    drop(granted);
    assert_eq!(budget.usage().used, 0);
}

#[tokio::test]
async fn unforeseen_memory_stops_its_owner_but_no_other() {
    let budget = budget();
    let mut responses = budget.account("red").charge_now(500 * MIB);
    let mut small = Request::waiting(budget.account("red"), 1);
    drop(take(&budget, "blue", 64).await);
    responses.set(128 * MIB);
    assert!(small.poll().is_some());
}

#[test]
fn optional_buffers_leave_half_of_the_share() {
    let budget = budget();
    let buffers: Vec<_> = (0..32).filter_map(|_| budget.account("red").charge_if_idle(8 * MIB)).collect();
    assert_eq!(buffers.len(), 8);
}
