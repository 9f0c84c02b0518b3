//! Tests who may add, approve and test alert destinations, against a real process that requires certificates.

use client::{
    ErrorKind::{Conflict, InvalidInput, NotFound, PermissionDenied},
    alerts::{DeliveryState, DestinationSettings, PutDestination, PutMode, Secret, generate_signing_secret},
};
use testkit::receiver::{Behaviour, Receiver};
use types::{AlertFormat, Name};

use crate::team::{SECRET, Team, refusal};

fn name() -> Name {
    "siem".parse().unwrap()
}

fn settings() -> DestinationSettings {
    DestinationSettings::new(AlertFormat::Json)
}

fn put_url(origin: &str) -> PutDestination {
    let url = Some(Secret::new(format!("{origin}/{SECRET}?key={SECRET}")));
    PutDestination { url, ..PutDestination::new(settings()) }
}

#[tokio::test]
async fn destination_is_contacted_only_with_approval_and_keeps_its_secrets() {
    let (team, first, second) = (Team::start().await, Receiver::start(), Receiver::with(Behaviour::Status(401)));
    invalid_requests_are_refused(&team, &first).await;
    let generated = analyst_needs_an_approval(&team, &first).await;
    secret_rotates_and_pausing_keeps_the_approval(&team, &first).await;
    sensitive_changes_withdraw_the_approval(&team, &second).await;
    header_is_sent_but_only_its_name_is_shown(&team, &second).await;

    assert_eq!(team.analyst.replay_destination(&name()).await.unwrap().findings, 0);
    assert!(team.analyst.delete_destination(&name()).await.unwrap());
    assert!(!team.analyst.delete_destination(&name()).await.unwrap());
    assert_eq!(team.viewer.destinations().await.unwrap(), []);

    let (first, second) = (&first.origin(), &second.origin());
    let expected = [
        format!("PutDestination: created; approved no; origin {first}; format json; batch_size 100"),
        format!("ApproveDestination: approved {first}"),
        format!("TestDestination: test alert to {first}"),
        "PutDestination: URL or secret replaced or re-encrypted".to_owned(),
        "PutDestination: paused off -> on".to_owned(),
        format!("TestDestination: test alert to {first}"),
        "PutDestination: approved yes -> no; include_matches off -> on; paused on -> off".to_owned(),
        "PutDestination: paused off -> on".to_owned(),
        "PutDestination: approved no -> yes; include_matches on -> off; paused on -> off".to_owned(),
        format!(
            "PutDestination: URL or secret replaced or re-encrypted; approved yes -> no; origin {first} -> {second}"
        ),
        format!("ApproveDestination: approved {second}"),
        format!("TestDestination: test alert to {second}"),
        "PutDestination: URL or secret replaced or re-encrypted; headers [] -> [x-api-key]".to_owned(),
        format!("TestDestination: test alert to {second}"),
        format!("ReplayDestination: replay of all current findings to {second}"),
        format!("DeleteDestination: removed; origin {second}"),
    ];
    assert_eq!(team.changes("Alerts/").await, expected);
    assert_eq!([first.as_str(), SECRET, generated.expose()].map(|text| team.is_on_disk(text)), [true, false, false]);
}

async fn invalid_requests_are_refused(team: &Team, receiver: &Receiver) {
    let valid = put_url(&receiver.origin());
    let with = |settings| PutDestination { settings, ..valid.clone() };
    let bad_ca = "-----BEGIN CERTIFICATE-----\nAA==\n-----END CERTIFICATE-----\n".to_owned();
    for (put, expected) in [
        (PutDestination::new(settings()), InvalidInput),
        (put_url(&receiver.origin().replace("http", "ftp")), InvalidInput),
        (PutDestination { secret: Some(Secret::new(SECRET)), ..valid.clone() }, InvalidInput),
        (with(DestinationSettings::new(AlertFormat::SplunkHec)), InvalidInput),
        (with(DestinationSettings { batch_size: Some(0), ..settings() }), InvalidInput),
        (with(DestinationSettings { ca_pem: Some(bad_ca), ..settings() }), InvalidInput),
        (PutDestination { mode: PutMode::Update, ..valid.clone() }, NotFound),
    ] {
        assert_eq!(refusal(team.admin.put_destination(&name(), put.clone()).await), expected, "{put:?}");
    }
    for user in [&team.viewer, &team.stranger] {
        assert_eq!(refusal(user.put_destination(&name(), valid.clone()).await), PermissionDenied);
    }
    assert_eq!(refusal(team.stranger.destinations().await), PermissionDenied);
    assert_eq!(refusal(team.admin.replay_destination(&name()).await), NotFound);
    assert_eq!(refusal(team.admin.destination(&name()).await), NotFound);
}

/// Adds the destination, and returns its generated secret.
async fn analyst_needs_an_approval(team: &Team, receiver: &Receiver) -> Secret {
    let create = PutDestination { mode: PutMode::Create, ..put_url(&receiver.origin()) };
    let saved = team.analyst.put_destination(&name(), create.clone()).await.unwrap();
    assert_eq!((saved.created, saved.destination.status.state), (true, DeliveryState::AwaitingApproval));
    let again = team.analyst.put_destination(&name(), create.clone()).await.unwrap();
    assert_eq!((again.created, again.changed, again.generated_secret), (false, false, None));
    let other = PutDestination { settings: DestinationSettings { unscanned: true, ..settings() }, ..create };
    assert_eq!(refusal(team.analyst.put_destination(&name(), other).await), Conflict);
    let listed = team.viewer.destination(&name()).await.unwrap();
    assert_eq!((&listed.origin, format!("{listed:?}").contains(SECRET)), (&receiver.origin(), false));

    assert_eq!(refusal(team.admin.test_destination(&name()).await), Conflict);
    assert_eq!(refusal(team.analyst.approve_destination(&name(), &receiver.origin(), None).await), PermissionDenied);
    let whole_url = format!("{}/{SECRET}", receiver.origin());
    assert_eq!(refusal(team.admin.approve_destination(&name(), &whole_url, None).await), Conflict);
    assert_eq!(receiver.attempts(), 0);

    let approved = team.admin.approve_destination(&name(), &receiver.origin(), None).await.unwrap();
    assert_eq!((approved.approval.unwrap().user.as_str(), approved.status.state), ("root", DeliveryState::CaughtUp));
    let outcome = team.analyst.test_destination(&name()).await.unwrap();
    assert_eq!((outcome.http_status, outcome.error), (Some(200), None));
    assert_eq!(receiver.all()[0].target, format!("/{SECRET}?key={SECRET}"));
    assert_eq!(team.viewer.destination(&name()).await.unwrap().receipt.due, 0);
    saved.generated_secret.unwrap()
}

async fn secret_rotates_and_pausing_keeps_the_approval(team: &Team, receiver: &Receiver) {
    let rotate = PutDestination { secret: Some(generate_signing_secret()), ..PutDestination::new(settings()) };
    let saved = team.analyst.put_destination(&name(), rotate).await.unwrap();
    assert_eq!((saved.changed, saved.generated_secret), (true, None));
    assert_eq!(team.analyst.set_destination_paused(&name(), true).await.unwrap().status.state, DeliveryState::Paused);
    team.analyst.test_destination(&name()).await.unwrap();
    assert_eq!(signature_counts(receiver), [1, 2]);
}

async fn sensitive_changes_withdraw_the_approval(team: &Team, other: &Receiver) {
    let with_matches = PutDestination::new(DestinationSettings { include_matches: true, ..settings() });
    assert_eq!(team.analyst.put_destination(&name(), with_matches).await.unwrap().destination.approval, None);
    assert_eq!(team.admin.set_destination_paused(&name(), true).await.unwrap().approval, None);
    let saved = team.admin.put_destination(&name(), PutDestination::new(settings())).await.unwrap();
    assert!(saved.destination.approval.is_some());

    let moved = PutDestination { request_approval: true, ..put_url(&other.origin()) };
    let saved = team.admin.put_destination(&name(), moved).await.unwrap();
    assert_eq!((saved.destination.approval, saved.generated_secret.is_some()), (None, true));
    team.admin.approve_destination(&name(), &other.origin(), None).await.unwrap();
    let outcome = team.admin.test_destination(&name()).await.unwrap();
    assert_eq!((outcome.http_status, outcome.error.unwrap().contains(SECRET)), (Some(401), false));
    assert_eq!(signature_counts(other), [1]);
}

async fn header_is_sent_but_only_its_name_is_shown(team: &Team, receiver: &Receiver) {
    let headers = Some(vec![("X-Api-Key".to_owned(), Secret::new(SECRET))]);
    team.admin.put_destination(&name(), PutDestination { headers, ..PutDestination::new(settings()) }).await.unwrap();
    let listed = team.viewer.destination(&name()).await.unwrap();
    assert_eq!(listed.header_names, ["x-api-key"]);
    assert!(!format!("{listed:?}").contains(SECRET));
    team.admin.test_destination(&name()).await.unwrap();
    assert_eq!(receiver.all().last().unwrap().headers["x-api-key"], SECRET);
}

fn signature_counts(receiver: &Receiver) -> Vec<usize> {
    let requests = receiver.all();
    requests.iter().map(|it| it.headers["webhook-signature"].split(' ').count()).collect()
}
