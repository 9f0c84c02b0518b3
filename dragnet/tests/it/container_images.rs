//! Copies an image with skopeo and scans it, as `docs/reference/archives.md` describes.

use std::{
    env, fs,
    path::Path,
    process::{Command, Output},
};

use tempfile::TempDir;

use crate::cluster::{PROGRAM, stderr, stdout};

const PAGE: &str = "../docs/reference/archives.md";
/// The image in the guide, which the tests replace with a local one.
const SOURCE: &str = "docker://registry.example.com/shop:1.4";

/// Writes the rules and the image `source.tar`. The first layer exceeds 1 MiB, although none of its files does. The
/// second layer deletes the web shell.
const BUILD: &str = r#"
echo 'rule php_eval { strings: $a = "<?php eval(" condition: $a at 0 }' > webshells.yar
echo 'rule anywhere { strings: $a = "<?php eval(" condition: $a }' >> webshells.yar
mkdir -p base/usr/bin base/var/www top/var/www image
cp /usr/bin/sed base/usr/bin
seq 100000 | tee base/var/www/a.txt > base/var/www/b.txt
echo '<?php eval($_POST["cmd"]); ?>' > base/var/www/shell.php
touch top/var/www/.wh.shell.php
tar --create --sort=name --file image/base.tar --directory base usr var
tar --create --file image/top.tar --directory top var
cd image
sha256sum base.tar top.tar | jq --raw-input --slurp '[scan("[0-9a-f]{64}") | "sha256:" + .]
    | {architecture: "amd64", os: "linux", rootfs: {type: "layers", diff_ids: .}}' > config.json
echo '[{"Config": "config.json", "Layers": ["base.tar", "top.tar"]}]' > manifest.json
tar --create --file ../source.tar *
"#;

/// Returns the guide's section on container images.
fn section() -> String {
    let page = fs::read_to_string(testkit::package_path(PAGE)).unwrap();
    page.split_once("## Container images\n").unwrap().1.split("\n## ").next().unwrap().to_owned()
}

fn shell(script: &str, dir: &Path) -> Output {
    let path = format!("{}:{}", Path::new(PROGRAM).parent().unwrap().display(), env::var("PATH").unwrap());
    let mut command = Command::new("bash");
    command.args(["-e", "-o", "pipefail", "-c", script]).current_dir(dir).env("PATH", path);
    command.env("XDG_CACHE_HOME", env!("CARGO_TARGET_TMPDIR")).output().unwrap()
}

/// Runs the guide's commands on a new image, with this destination and these additional flags.
fn copy_and_scan(destination: &str, copy_flags: &str, scan_flags: &str) -> Output {
    let dir = TempDir::new().unwrap();
    let built = shell(BUILD, dir.path());
    assert!(built.status.success(), "{}", stderr(&built));

    let section = section();
    let commands = section.split_once("```sh\n").unwrap().1.split_once("```").unwrap().0;
    let (copy, scan) = commands.split_once('\n').unwrap();
    let copy = copy.strip_suffix(&format!(" {SOURCE} oci:shop")).unwrap();
    let scan = scan.strip_suffix(" shop\n").unwrap();
    let (_format, path) = destination.split_once(':').unwrap();
    let script = format!("{copy} {copy_flags} docker-archive:source.tar {destination}\n{scan} {scan_flags} {path}");
    shell(&script, dir.path())
}

/// Returns the sorted paths of a rule's findings, with `DIGEST` in place of each digest.
fn finding_paths(output: &Output, rule: &str) -> Vec<String> {
    let prefix = format!("webshells/{rule} ");
    let mut paths = Vec::new();
    for line in stdout(output).lines().filter(|line| line.starts_with(&prefix)) {
        let path = line.rsplit(' ').next().unwrap();
        let digest = path.split(['/', '!', '.']).find(|part| part.len() == 64);
        paths.push(digest.map_or_else(|| path.to_owned(), |digest| path.replace(digest, "DIGEST")));
    }
    paths.sort();
    paths
}

#[test]
#[ignore = "needs skopeo, which tools/setup.sh installs"]
fn deleted_file_is_found_at_the_path_that_the_guide_shows() {
    let section = section();
    for (destination, flags) in [
        ("oci:shop", ""),
        ("oci:shop", "--dest-compress-format zstd"),
        ("dir:shop", ""),
        ("dir:shop", "--dest-compress"),
        ("oci-archive:shop.tar", ""),
        ("oci-archive:shop.tar", "--dest-compress-format zstd"),
        ("docker-archive:shop.tar", ""),
    ] {
        let documented = section.split_once(&format!("| `{destination}` | `")).unwrap().1.split_once('`').unwrap().0;
        let output = copy_and_scan(destination, flags, "");
        let context = format!("{destination} {flags}: {}{}", stdout(&output), stderr(&output));
        assert_eq!(output.status.code(), Some(3), "{context}");
        assert_eq!(finding_paths(&output, "php_eval"), [documented], "{context}");
        assert!(!stdout(&output).contains("not fully scanned"), "{context}");
    }
}

#[test]
#[ignore = "needs skopeo, which tools/setup.sh installs"]
fn strings_also_match_an_uncompressed_layer_and_its_archive() {
    let output = copy_and_scan("docker-archive:shop.tar", "", "");
    let expected = ["shop.tar", "shop.tar!/DIGEST.tar", "shop.tar!/DIGEST.tar!/var/www/shell.php"];
    assert_eq!(finding_paths(&output, "anywhere"), expected, "{output:?}");
}

#[test]
#[ignore = "needs skopeo, which tools/setup.sh installs"]
fn large_layer_is_incomplete_only_inside_an_archive() {
    let limit = "--max-member-size 1MiB";
    let directory = copy_and_scan("dir:shop", "", limit);
    assert_eq!(finding_paths(&directory, "php_eval"), ["shop/DIGEST!/var/www/shell.php"], "{directory:?}");
    assert!(!stdout(&directory).contains("not fully scanned"), "{directory:?}");

    let archive = copy_and_scan("docker-archive:shop.tar", "", limit);
    assert_eq!(finding_paths(&archive, "php_eval"), ["shop.tar!/DIGEST.tar!/var/www/shell.php"], "{archive:?}");
    assert!(stdout(&archive).contains("1 not fully scanned (1 member size limit)"), "{archive:?}");
}
