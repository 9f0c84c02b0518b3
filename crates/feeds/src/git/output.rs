//! Parses the output of git commands. The names and contents in the output come from the server and are untrusted.

use crate::FetchError;

/// A branch or tag on the server.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Reference {
    /// The full name, or `HEAD`.
    pub(super) name: String,
    pub(super) commit: String,
}

/// A regular file or a symbolic link in a commit.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Blob {
    pub(super) path: String,
    pub(super) id: String,
    pub(super) bytes: usize,
}

/// The entries of a commit.
#[derive(Default, PartialEq, Eq, Debug)]
pub(super) struct Entries {
    pub(super) files: Vec<Blob>,
    /// Symbolic links. The content of each is the path of its target.
    pub(super) links: Vec<Blob>,
    pub(super) submodules: Vec<String>,
}

/// Returns the full git reference names that a user-supplied branch or tag name can refer to.
pub(super) fn full_names(reference: &str) -> Vec<String> {
    match reference {
        "" | "HEAD" => vec!["HEAD".to_owned()],
        full if full.starts_with("refs/heads/") || full.starts_with("refs/tags/") => vec![full.to_owned()],
        short => vec![format!("refs/heads/{short}"), format!("refs/tags/{short}")],
    }
}

/// Finds a branch or tag in the output of `git ls-remote`.
///
/// Fails if a branch and a tag both have the name. Git would prefer the tag, which would let a new tag override a
/// protected branch.
pub(super) fn find_reference(output: &str, reference: &str) -> Result<Reference, FetchError> {
    let id_of = |name: &str| {
        let mut lines = output.lines().filter_map(|line| line.split_once('\t'));
        lines.find(|(id, listed)| *listed == name && is_object_id(id)).map(|(id, _)| id.to_owned())
    };
    // An annotated tag is listed twice, the second time with its commit.
    let find =
        |name: String| Some(Reference { commit: id_of(&format!("{name}^{{}}")).or_else(|| id_of(&name))?, name });
    let mut found = full_names(reference).into_iter().filter_map(find);
    match (found.next(), found.next()) {
        (Some(found), None) => Ok(found),
        (Some(_), Some(_)) => Err(FetchError::AmbiguousReference(reference.to_owned())),
        (None, _) if reference.is_empty() => Err(FetchError::NoDefaultBranch),
        (None, _) => Err(FetchError::UnknownReference(reference.to_owned())),
    }
}

fn is_object_id(text: &str) -> bool {
    matches!(text.len(), 40 | 64) && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Parses the output of `git ls-tree -r -l -z`.
pub(super) fn entries(output: &[u8]) -> Entries {
    let mut entries = Entries::default();
    for record in output.split(|byte| *byte == 0).map(String::from_utf8_lossy) {
        let Some((fields, path)) = record.split_once('\t') else { continue };
        let fields: Vec<_> = fields.split_ascii_whitespace().collect();
        let blob = |id: &str, bytes: &str| {
            let bytes = bytes.parse().ok().filter(|_| is_object_id(id))?;
            Some(Blob { path: path.to_owned(), id: id.to_owned(), bytes })
        };
        match fields[..] {
            ["160000", ..] => entries.submodules.push(path.to_owned()),
            ["120000", "blob", id, bytes] => entries.links.extend(blob(id, bytes)),
            [mode, "blob", id, bytes] if mode.starts_with("100") => entries.files.extend(blob(id, bytes)),
            _ => {}
        }
    }
    entries
}

/// Splits the output of `git cat-file --batch` into the contents of `blobs`. Returns `None` if the output does not
/// match `blobs`.
pub(super) fn contents(mut output: &[u8], blobs: &[Blob]) -> Option<Vec<Vec<u8>>> {
    let next = |Blob { path: _, id, bytes }: &Blob| {
        let rest = output.strip_prefix(format!("{id} blob {bytes}\n").as_bytes())?;
        let (content, rest) = rest.split_at_checked(*bytes)?;
        output = rest.strip_prefix(b"\n")?;
        Some(content.to_vec())
    };
    blobs.iter().map(next).collect()
}

#[cfg(test)]
mod tests {
    use testkit::Rng;

    use super::*;

    fn id(digit: char) -> String {
        digit.to_string().repeat(40)
    }

    #[test]
    fn finds_exactly_the_named_branch_or_tag() {
        let names = ["HEAD", "refs/heads/x/main", "refs/heads/main", "refs/tags/v1", "refs/tags/v1^{}"];
        let names = names.into_iter().chain(["refs/heads/both", "refs/tags/both"]);
        let output = names.zip('0'..).map(|(name, digit)| format!("{}\t{name}\n", id(digit))).collect::<Vec<_>>();
        let find = |reference| find_reference(&output.concat(), reference).map_err(|error| error.to_string());
        let found = |name: &str, digit| Ok(Reference { name: name.to_owned(), commit: id(digit) });
        assert_eq!(find(""), found("HEAD", '0'));
        assert_eq!(find("main"), found("refs/heads/main", '2'));
        assert_eq!(find("v1"), found("refs/tags/v1", '4'));
        assert_eq!(find("refs/heads/both"), found("refs/heads/both", '5'));
        assert!(find("both").unwrap_err().ends_with("use refs/heads/both or refs/tags/both"));
        assert_eq!(find("x").unwrap_err(), "the repository has no branch or tag \"x\"");
        assert!(matches!(find_reference("--upload-pack=x\tHEAD", ""), Err(FetchError::NoDefaultBranch)));
    }

    #[test]
    fn separates_regular_files_from_links() {
        let id = id('a');
        let output = format!(
            "120000 blob {id}  4\tlink.yar\x00160000 commit {id}  -\tmodule\x00100755 blob {id}  7\ta\tb.yar\0"
        );
        let blob = |path: &str, bytes| vec![Blob { path: path.to_owned(), id: id.clone(), bytes }];
        let (files, links) = (blob("a\tb.yar", 7), blob("link.yar", 4));
        assert_eq!(entries(output.as_bytes()), Entries { files, links, submodules: vec!["module".to_owned()] });
    }

    #[test]
    fn contents_survive_any_bytes_and_truncation_is_detected() {
        let mut rng = Rng::new(35);
        for _ in 0..200 {
            let mut file = |_| (0..rng.below(60)).map(|_| rng.pick(b"a blob1\n\t\0\xff")).collect::<Vec<u8>>();
            let files: Vec<_> = (0..3).map(&mut file).collect();
            let listed: Vec<_> =
                files.iter().map(|it| Blob { path: String::new(), id: id('a'), bytes: it.len() }).collect();
            let record =
                |file: &Vec<u8>| [format!("{} blob {}\n", id('a'), file.len()).as_bytes(), file, b"\n"].concat();
            let output: Vec<u8> = files.iter().flat_map(record).collect();
            assert_eq!(contents(&output[..rng.index(output.len())], &listed), None);
            assert_eq!(contents(&output, &listed), Some(files));
            assert_eq!(entries(&output), Entries::default());
        }
    }
}
