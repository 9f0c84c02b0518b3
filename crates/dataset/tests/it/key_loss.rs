//! Tests that a build which loses over half of the keys awaits confirmation.

use dataset::{
    KeyLoss,
    build::{Build, Built},
};
use types::Timestamp;

use crate::fixture::{Fixture, build_config, run};

async fn build(fixture: &Fixture, keys: u64) -> Built {
    let rows: Vec<_> = (0..keys).map(|key| format!("{key},a\n")).collect();
    fixture.build_rows(&rows.concat(), 1).await
}

async fn awaited(fixture: &Fixture) -> Option<KeyLoss> {
    let announcement = fixture.repository.announcement().await.unwrap();
    announcement.key_loss(announcement.target().unwrap())
}

#[tokio::test]
async fn second_small_build_is_compared_with_the_last_confirmed_version() {
    let fixture = Fixture::new();
    build(&fixture, 100).await;
    build(&fixture, 10).await;
    let second = build(&fixture, 11).await;
    let loss = Some(KeyLoss { previous_keys: 100, keys: 11 });
    assert_eq!((second.key_loss, awaited(&fixture).await), (loss, loss));

    let version = second.manifest.version;
    assert_eq!(fixture.repository.announce(version).await.unwrap().confirmed, loss);
    assert_eq!(fixture.repository.announce_built(version).await.unwrap().1, None, "a repeated --finish");
    assert_eq!(awaited(&fixture).await, None);
    assert_eq!(build(&fixture, 6).await.key_loss, None);
}

#[tokio::test]
async fn rollback_pin_and_a_complete_build_end_the_wait() {
    let fixture = Fixture::new();
    build(&fixture, 100).await;
    build(&fixture, 10).await;
    let small = build(&fixture, 11).await.manifest.version;
    fixture.repository.rollback("cut", Timestamp(1)).await.unwrap();
    assert_eq!(awaited(&fixture).await, Some(KeyLoss { previous_keys: 100, keys: 10 }));
    fixture.repository.rollback("cut", Timestamp(2)).await.unwrap();
    assert_eq!(awaited(&fixture).await, None);

    fixture.repository.pin(small).await.unwrap();
    assert!(!fixture.repository.announcement().await.unwrap().unconfirmed.contains_key(&small));
    fixture.repository.unpin().await.unwrap();

    assert!(build(&fixture, 49).await.key_loss.is_some());
    assert_eq!((build(&fixture, 50).await.key_loss, awaited(&fixture).await), (None, None));
}

#[tokio::test]
async fn unannounced_build_reports_its_loss_and_changes_nothing() {
    let fixture = Fixture::new();
    build(&fixture, 3).await;
    let before = fixture.repository.announcement().await.unwrap();
    let trial = Build { announce: false, ..build_config(&fixture.write("one.csv", "key,value\na,1\n")) };
    assert_eq!(run(trial, &fixture.repository).await.unwrap().key_loss, Some(KeyLoss { previous_keys: 3, keys: 1 }));
    assert_eq!(fixture.repository.announcement().await.unwrap(), before);
}
