use resp::{Decoded, Decoder, Limits};

use super::*;

fn with_request<T>(line: &str, check: impl FnOnce(Request<'_>) -> T) -> T {
    let mut decoder = Decoder::default();
    let limits = Limits { authenticated: true, arguments: 1024, bulk: 1024 };
    match decoder.decode(format!("{line}\n").as_bytes(), &limits) {
        Ok(Decoded::Request { request, .. }) => check(request),
        other => panic!("{line}: {other:?}"),
    }
}

fn lookup_error(line: &str) -> String {
    with_request(line, |request| String::from_utf8(lookup(request).err().unwrap()).unwrap())
}

#[test]
fn names_are_unique_and_case_insensitive() {
    for command in all() {
        let found = by_name(command.name.to_uppercase().as_bytes()).unwrap();
        assert!(std::ptr::eq(found, command), "{}", command.name);
        for subcommand in command.subcommands {
            assert_eq!(subcommand.name.split_once('|').unwrap().0, command.name);
            let found = command.subcommand(subcommand.short_name().to_uppercase().as_bytes()).unwrap();
            assert!(std::ptr::eq(found, subcommand), "{}", subcommand.name);
        }
    }
}

#[test]
fn command_numbers_are_unique() {
    for (number, command) in flattened().enumerate() {
        let line = command.name.replace('|', " ") + " x";
        with_request(&line, |request| {
            // a container without a valid subcommand fails the lookup
            let (found, its_number) = lookup(request).unwrap_or((command, number));
            assert_eq!((found.name, its_number), (command.name, number));
        });
        assert_eq!(names()[number], command.name);
    }
}

#[test]
fn write_commands_are_refused() {
    for command in flattened().filter(|command| command.flags.split(' ').any(|flag| flag == "write")) {
        assert!(matches!(command.run, Run::Refuse), "{}", command.name);
    }
    assert!(flattened().filter(|command| matches!(command.run, Run::Refuse)).count() > 110);
}

#[test]
fn docs_list_every_served_command() {
    let docs = std::fs::read_to_string(testkit::package_path("../docs/key-value/redis-compatibility.md")).unwrap();
    let (_, table) = docs.split_once("\n| for | commands |\n").unwrap();
    let (table, _) = table.split_once("\n\n").unwrap();
    let mut documented: Vec<String> =
        table.split('`').skip(1).step_by(2).map(|name| name.to_lowercase().replace(' ', "|")).collect();
    documented.sort();
    let mut served: Vec<_> = flattened().filter(|it| matches!(it.run, Run::Handler(_))).map(|it| it.name).collect();
    served.sort_unstable();
    assert_eq!(documented, served);
}

#[test]
fn unknown_command_errors_match_redis() {
    assert_eq!(lookup_error("foo"), "ERR unknown command 'foo', with args beginning with: ");
    assert_eq!(lookup_error("foo a b"), "ERR unknown command 'foo', with args beginning with: 'a' 'b' ");
    let long = "x".repeat(200);
    let error = lookup_error(&format!("{long} {long} more"));
    assert_eq!(error, format!("ERR unknown command '{0}', with args beginning with: '{0}' ", "x".repeat(128)));
    assert_eq!(lookup_error("client foo"), "ERR unknown subcommand 'foo'. Try CLIENT HELP.");
}

#[test]
fn extracts_keys_by_table_positions() {
    let keys = |line: &str| {
        with_request(line, |request| {
            let (command, _) = lookup(request).ok().unwrap();
            command.keys.extract(request).map(|key| String::from_utf8(key.to_vec()).unwrap()).collect::<Vec<_>>()
        })
    };
    assert_eq!(keys("get a"), ["a"]);
    assert_eq!(keys("mget a b c"), ["a", "b", "c"]);
    assert_eq!(keys("mset a 1 b 2"), ["a", "b"]);
    assert_eq!(keys("memory usage a samples 5"), ["a"]);
    assert_eq!(keys("ping"), [""; 0]);
}
