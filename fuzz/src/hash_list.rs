//! Fuzzes the parser for hash lists. It must not panic, and no description may change the meaning of the rules.

use rules::HashList;
use types::RulesetSource;

const MD5: &str = "900150983cd24fb0d6963f7d28e17f72";

pub(crate) fn check(data: &[u8]) {
    // Random input rarely has a hash, so also try it as a description and as the rows of tables.
    let starts = [String::new(), format!("{MD5};"), format!("md5,name\n{MD5},"), format!("type;value\nmd5;{MD5}\n")];
    for start in starts {
        let Ok(Some(list)) = HashList::parse(&[start.as_bytes(), data].concat()) else { continue };
        list.warning("list.txt");
        let text = list.to_rules();
        // Some problems show only if enough text follows.
        assert_eq!(rules::unsafe_syntax(&text.repeat(10)), []);
        assert_eq!(rules::syntax_problems(&text), []);
        assert_eq!(HashList::parse(text.as_bytes()), Ok(None));
        let artifact = rules::split(vec![RulesetSource { namespace: "n".to_owned(), text }]);
        let mut required = Vec::new();
        for unit in rules::program(&artifact, None).units.iter() {
            assert!(unit.precondition.required_hashes(&mut required));
        }
        assert!(required.iter().eq(list.hashes.keys()));
    }
}
