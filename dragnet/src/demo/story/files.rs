//! Generates the hosts' files from the templates in `files.txt`.

use std::{
    fs::{self, File},
    io::{self, Write as _},
    path::Path,
};

use anyhow::{Context as _, Result, bail};
use jiff::{Timestamp, ToSpan as _, Zoned, tz::TimeZone};

use super::{attachment, text};

#[derive(Debug)]
pub(super) struct StoryFile {
    /// The path in the corpus. Its first directory names the host.
    pub(super) path: String,
    pub(super) content: String,
    /// `None` for a file that arrives while the demo runs.
    pub(super) modified: Option<Timestamp>,
}

impl StoryFile {
    /// Writes the file to `staged`, and then moves it to `path`.
    pub(super) fn write(&self, staged: &Path, path: &Path) -> io::Result<()> {
        if let Some(dir) = path.parent() {
            fs::create_dir_all(dir)?;
        }
        let mut file = File::create(staged)?;
        file.write_all(self.content.as_bytes())?;
        if let Some(modified) = self.modified {
            file.set_modified(modified.into())?;
        }
        fs::rename(staged, path)
    }
}

/// Returns all files, with dates before `now`.
pub(super) fn generate(now: Timestamp) -> Result<Vec<StoryFile>> {
    let templates = text!("files.txt");
    let mut files = Vec::new();
    // The text before the first file is a comment.
    for template in templates.trim_end().split("\n== ").skip(1) {
        let (header, content) = template.split_once('\n').context("a file of the demo has no content")?;
        let [days, time, path] = header.split(' ').collect::<Vec<_>>()[..] else {
            bail!("a file of the demo has the invalid header {header:?}");
        };
        let days: i64 = days.parse()?;
        let day = now.to_zoned(TimeZone::UTC).date().checked_sub(days.days())?;
        let modified = day.to_datetime(time.parse()?).to_zoned(TimeZone::UTC)?;
        files.push(StoryFile {
            path: path.to_owned(),
            content: fill(content, &modified)? + "\n",
            modified: if days == 0 { None } else { Some(modified.timestamp()) },
        });
    }
    Ok(files)
}

/// Replaces the placeholders in the template of a file.
fn fill(template: &str, modified: &Zoned) -> Result<String> {
    Ok(template
        .replace("{{shell_body}}", text!("shell-body.txt").trim_end())
        .replace("{{elf_header}}", &elf_header())
        .replace("{{attachment}}", &attachment::encode(modified.datetime())?)
        .replace("{{mail_date}}", &modified.strftime("%a, %d %b %Y %H:%M:%S %z").to_string())
        .replace("{{log_day}}", &modified.strftime("%d/%b/%Y").to_string()))
}

/// Returns an x86-64 ELF header without segments or sections, so the file cannot be executed. See elf(5).
fn elf_header() -> String {
    let mut header = [0; 64];
    header[..7].copy_from_slice(b"\x7fELF\x02\x01\x01");
    header[16] = 2; // e_type: an executable
    header[18] = 62; // e_machine: x86-64
    header[20] = 1; // e_version
    header[52] = 64; // e_ehsize
    header.into_iter().map(char::from).collect()
}
