//! Runs commands in a pseudo-terminal, and answers their questions.

use std::{
    fs,
    io::Write as _,
    process::{Child, Command, Stdio},
};

use tempfile::NamedTempFile;

use crate::cluster::{Cluster, eventually};

/// The end of every question.
pub(crate) const QUESTION: &str = "[y/N] ";

/// A shell command that runs in a pseudo-terminal, with the program in `$DRAGNET`.
pub(crate) struct Terminal {
    child: Child,
    screen: NamedTempFile,
}

impl Terminal {
    pub(crate) fn start(cluster: &Cluster, script: &str) -> Self {
        let dragnet = cluster.command(&[]);
        let screen = NamedTempFile::new().unwrap();
        let child = Command::new("script")
            .args(["-qec", script, "/dev/null"])
            .envs(dragnet.get_envs().filter_map(|(name, value)| Some((name, value?))))
            .env("SHELL", "/bin/sh")
            .env("DRAGNET", dragnet.get_program())
            .env("NO_COLOR", "1")
            .env_remove("CI")
            .current_dir(cluster.write_dir(".", &[]))
            .stdin(Stdio::piped())
            .stdout(screen.reopen().unwrap())
            .spawn()
            .unwrap();
        Self { child, screen }
    }

    pub(crate) fn text(&self) -> String {
        fs::read_to_string(self.screen.path()).unwrap().replace("\r\n", "\n")
    }

    pub(crate) fn wait_for(&self, text: &str) {
        eventually(&format!("the terminal shows {text:?}"), || self.text().contains(text));
    }

    pub(crate) fn wait_for_question(&self) {
        self.wait_for(QUESTION);
    }

    pub(crate) fn press(&mut self, keys: &str) {
        self.child.stdin.as_mut().unwrap().write_all(keys.as_bytes()).unwrap();
    }

    /// Answers the only question. A second one gets the end of the input, which declines it.
    pub(crate) fn answer(mut self, answer: &str) -> (bool, String) {
        self.wait_for_question();
        self.press(&format!("{answer}\x04"));
        self.finish()
    }

    /// Waits for the command, and returns whether it succeeded and what it printed. Its input stays open meanwhile.
    pub(crate) fn finish(mut self) -> (bool, String) {
        let _keyboard = self.child.stdin.take();
        (self.child.wait().unwrap().success(), self.text())
    }
}
