//! Tests of parsing and selection. `tests/it/clouds/profiles.rs` tests the requests.

use tempfile::TempDir;

use super::*;

fn parse(entries: &[&str], dir: &Path) -> Result<Profiles, Error> {
    let environment = [
        ("AWS_ENDPOINT", "https://worker.invalid"),
        ("AWS_REGION", "worker-region"),
        ("AWS_ACCESS_KEY_ID", "worker-id"),
        ("AZURE_STORAGE_ACCOUNT_NAME", "acme"),
        ("AZURE_STORAGE_ACCOUNT_KEY", "worker-key"),
    ];
    let environment = environment.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let entries: Vec<_> = entries.iter().map(|entry| format!("{{{entry}}}")).collect();
    Profiles::parse(&format!("profiles: [{}]", entries.join(", ")), dir, &environment)
}

fn tenant(name: &str) -> Tenant {
    Tenant(name.parse().unwrap())
}

fn nested() -> Profiles {
    let entries = [
        "prefix: 's3://b/in/red/', tenants: [red], region: r, worker_identity: true",
        "prefix: 's3://b/in', tenants: [red, blue], region: r, worker_identity: true",
        "prefix: 'gs://g', tenants: [red], worker_identity: true",
        "prefix: 'az://c@acme.blob.core.windows.net/red', tenants: [red], worker_identity: true",
    ];
    parse(&entries, Path::new("/")).unwrap()
}

fn selected(name: &str, url: &str) -> Result<Option<String>, Denied> {
    nested().select(&tenant(name), url).map(|profile| profile.map(|profile| profile.prefix.to_string()))
}

#[test]
fn longest_prefix_wins_on_whole_segments() {
    assert_eq!(selected("red", "s3://b/in/red/x").unwrap().unwrap(), "s3://b/in/red/");
    assert_eq!(selected("red", "s3://b/in").unwrap().unwrap(), "s3://b/in");
    assert_eq!(selected("blue", "s3://b/in/redder").unwrap().unwrap(), "s3://b/in");
    for url in ["s3://b/inbox", "s3://bb/in", "s3://g", "az://c@other.blob.core.windows.net/red"] {
        assert_eq!(selected("blue", url), Ok(None), "{url}");
    }
    assert_eq!(selected("red", "s3://b"), Ok(None), "a wider URL does not get the profile");
}

#[test]
fn other_tenants_are_denied_in_every_spelling() {
    for url in [
        "s3://b/in/red",
        "S3A://B/in/%72ed/",
        "s3://%62/in/x/../red/y",
        "s3://b/in%2Fred",
        "https://s3.eu-west-1.amazonaws.com/b/in/red",
        "https://b.s3.amazonaws.com/in/red",
        "gs://g/x",
        "az://c/red",
        "abfss://c@acme.dfs.core.windows.net/red",
        "https://acme.blob.core.windows.net/c/red",
    ] {
        assert!(matches!(selected("blue", url), Err(Denied::Tenant { .. })), "{url}");
        assert!(selected("red", url).unwrap().is_some(), "{url}");
    }
    for url in ["s3://b/in", "s3://b"] {
        assert!(matches!(selected("blue", url), Err(Denied::Contains { .. })), "{url}");
    }
    for url in ["s3://b/in/x/%EE%80%A2../red", "s3://b//in/red", "s3://b%2Fin/red"] {
        assert!(matches!(selected("blue", url), Err(Denied::Url { .. })), "{url}");
    }
}

#[test]
fn profile_has_only_its_own_settings() {
    let dir = TempDir::new().unwrap();
    for (name, value) in [
        ("AWS_ACCESS_KEY_ID", "id\n"),
        ("AWS_SECRET_ACCESS_KEY", "hidden"),
        ("GOOGLE_SERVICE_ACCOUNT_KEY", "{}"),
        ("AZURE_STORAGE_SAS_TOKEN", "sig=1"),
        ("AZURE_CLIENT_SECRET", "hidden"),
    ] {
        fs::write(dir.path().join(name), value).unwrap();
    }
    let variables = |url: &str, settings: &str| {
        let profiles = parse(&[&format!("prefix: '{url}', tenants: [red], {settings}")], dir.path()).unwrap();
        assert!(!format!("{profiles:?}").contains("hidden"));
        let profile = profiles.select(&tenant("red"), url).unwrap().unwrap();
        profile.variables().iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    };
    let azure = "az://c@acme.blob.core.windows.net";
    assert_eq!(
        variables("s3://b", "region: r, credentials_dir: ."),
        "AWS_ACCESS_KEY_ID=id AWS_SECRET_ACCESS_KEY=hidden AWS_REGION=r"
    );
    assert_eq!(variables("s3://b", "region: r, worker_identity: true"), "AWS_ACCESS_KEY_ID=worker-id AWS_REGION=r");
    assert_eq!(variables("gs://b", "credentials_dir: ."), "GOOGLE_SERVICE_ACCOUNT_KEY={}");
    assert_eq!(variables(azure, "credentials_dir: ."), "AZURE_STORAGE_SAS_TOKEN=sig=1");
    assert_eq!(
        variables(azure, "credentials_dir: ., azure_client_id: c, azure_tenant_id: t"),
        "AZURE_CLIENT_SECRET=hidden AZURE_CLIENT_ID=c AZURE_TENANT_ID=t"
    );
}

fn profile(url: &str, settings: &str) -> Profile {
    let profiles = parse(&[&format!("prefix: '{url}', tenants: [red], {settings}")], Path::new("/")).unwrap();
    profiles.select(&tenant("red"), url).unwrap().unwrap().clone()
}

#[test]
fn anonymous_profile_has_no_identity() {
    for (url, variable) in [
        ("s3://b", "AWS_SKIP_SIGNATURE"),
        ("gs://b", "GOOGLE_SKIP_SIGNATURE"),
        ("az://c@acme.blob.core.windows.net", "AZURE_SKIP_SIGNATURE"),
    ] {
        let profile = profile(url, "anonymous: true, endpoint: 'https://127.0.0.1:1'");
        let [identity, _endpoint] = profile.variables() else { panic!("{:?}", profile.variables()) };
        assert_eq!(*identity, (variable.to_owned(), "true".to_owned()));
        let error = profile.aws_client(false).unwrap_err().to_string();
        assert!(error.contains("has no AWS identity"), "{error}");
    }
}

#[test]
fn virtual_hosted_profile_puts_the_bucket_in_the_host_name() {
    use object_store::aws::AmazonS3ConfigKey as Key;
    let profile = profile("s3://b/in", "worker_identity: true, virtual_hosted: true, endpoint: 'https://localhost:1/'");
    let builder = crate::s3_config::builder(&profile.prefix, profile.variables.clone()).unwrap();
    assert_eq!(builder.get_config_value(&Key::Endpoint).unwrap(), "https://b.localhost:1");
    assert_eq!(builder.get_config_value(&Key::VirtualHostedStyleRequest).unwrap(), "true");
}

#[test]
fn missing_credentials_disable_only_their_profile() {
    let dir = TempDir::new().unwrap();
    let entries = [
        "prefix: 's3://a', tenants: [red], region: r, credentials_dir: missing",
        "prefix: 's3://b', tenants: [red], region: r, worker_identity: true",
    ];
    let profiles = parse(&entries, dir.path()).unwrap();
    let denied = profiles.select(&tenant("red"), "s3://a/x").unwrap_err();
    assert!(denied.to_string().contains("missing needs the file AWS_ACCESS_KEY_ID"), "{denied}");
    assert_eq!(profiles.problems().collect::<Vec<_>>(), [denied]);
    assert!(profiles.select(&tenant("red"), "s3://b").unwrap().is_some());
}

#[test]
fn invalid_files_are_explained() {
    let error = |entries: &[&str]| parse(entries, Path::new("/")).unwrap_err().to_string();
    for prefix in ["/data", "file:///data", "s3://b/*", "az://container", "https://b.s3.amazonaws.com"] {
        let error = error(&[&format!("prefix: '{prefix}', tenants: [], worker_identity: true")]);
        assert!(error.contains("prefix must be s3://"), "{error}");
    }
    for (settings, hint) in [
        ("region: r", "set either credentials_dir or"),
        ("region: r, worker_identity: true, credentials_dir: a", "set either credentials_dir or"),
        ("region: r, worker_identity: true, anonymous: true", "set either credentials_dir or"),
        ("region: r, anonymous: true, role_arn: 'arn:a'", "an anonymous profile cannot have"),
        ("region: r, anonymous: true, request_payer: true", "an anonymous profile cannot have"),
        ("worker_identity: true, virtual_hosted: true, endpoint: 'https://127.0.0.1'", "not an IP address"),
        ("worker_identity: true", "set region"),
        ("worker_identity: true, endpoint: 'http://s3.invalid'", "set `allow_http: true`"),
        ("worker_identity: true, endpoint: 's3.invalid:9000'", "endpoint must be a URL"),
        ("worker_identity: true, region: r, external_id: x", "need role_arn"),
        ("worker_identity: true, region: r, role_arn: reader", "role_arn must look like"),
        ("worker_identity: true, region: r, azure_client_id: x", "applies only to az://"),
        ("worker_identity: true, regoin: r", "unknown field `regoin`"),
    ] {
        let error = error(&[&format!("prefix: 's3://b', tenants: [red], {settings}")]);
        assert!(error.contains(hint), "{error}");
    }
    let payer = "prefix: 'gs://b', tenants: [], worker_identity: true, request_payer: true";
    assert!(error(&[payer]).contains("request_payer applies only to s3://"));
    let twice = ["prefix: 'gs://b/a', tenants: [], worker_identity: true"; 2];
    assert!(error(&twice).contains("is the same location"));
    assert!(Profiles::read(Path::new("/")).unwrap_err().to_string().contains("not a regular file"));
}
