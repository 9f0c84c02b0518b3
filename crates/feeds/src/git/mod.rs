//! Fetches rule files from a git repository, by running git.
//!
//! If nothing has changed, a poll only lists the server's references. A new commit is fetched without its history into
//! a temporary bare repository. Nothing is checked out, so a repository's paths, links, hooks and filters have no
//! effect on this machine.

mod links;
mod output;
mod process;
mod remote;
mod selection;
mod trust;

use std::collections::{BTreeMap, BTreeSet};

use outbound::{Url, Via, parse_url};
use service::budget;
use tokio::time::timeout;

use self::{
    output::{Blob, Reference},
    process::{Failure, Git},
    selection::Selection,
};
use crate::{Content, FetchError, Fetched, Request, fetch::blocking};

/// The local name of the fetched branch or tag.
const LOCAL_REFERENCE: &str = "refs/feed";

type Files = BTreeMap<String, Vec<u8>>;

pub(crate) async fn fetch(
    url: &str,
    reference: &str,
    path: &str,
    request: &Request<'_>,
) -> Result<Fetched, FetchError> {
    let contact = async {
        let repository = Repository::open(parse_url(url)?, request).await?;
        let reference = repository.find(reference).await?;
        Ok::<_, FetchError>((repository, reference))
    };
    let (repository, reference) = match request.limits.contact_time {
        Some(limit) => timeout(limit, contact).await.map_err(|_elapsed| FetchError::NoResponse(limit))??,
        None => contact.await?,
    };
    let (revision, content) = if request.known.contains(&reference.commit) {
        (reference.commit, Content::Known)
    } else if let Some(commit) = repository.fetch(&reference).await? {
        let content = repository.read(&commit, path).await?;
        (commit, content)
    } else {
        let reason = format!(
            "the commit's files exceed the limit of {} MiB, compressed; keep the rules in a smaller repository",
            request.limits.pack_bytes >> 20
        );
        (reference.commit, Content::Unusable(reason))
    };
    Ok(Fetched { revision, content, cached: None })
}

struct Repository<'r> {
    git: Git,
    url: Url,
    via: Option<Via>,
    request: &'r Request<'r>,
}

impl<'r> Repository<'r> {
    async fn open(url: Url, request: &'r Request<'r>) -> Result<Self, FetchError> {
        let (proxy, target) = (request.proxy.clone(), url.clone());
        let via = blocking(move || proxy.via(&target)).await??;
        let mut repository = Self { git: Git::new(request.limits.pack_bytes)?, url, via, request };
        remote::check_version(&String::from_utf8_lossy(&repository.run("version", &[], b"").await?))?;
        remote::configure(&mut repository.git, &repository.url, repository.via.as_ref(), request).await?;
        trust::configure(&mut repository.git, request.ca_pem, repository.via.as_ref()).await?;
        Ok(repository)
    }

    /// Looks up a branch or tag on the server.
    async fn find(&self, reference: &str) -> Result<Reference, FetchError> {
        let names = output::full_names(reference);
        let patterns: Vec<_> = names.iter().flat_map(|name| [name.clone(), format!("{name}^{{}}")]).collect();
        let mut args = if names == ["HEAD"] { Vec::new() } else { vec!["--heads", "--tags"] };
        args.extend(["--", self.url.as_str()]);
        args.extend(patterns.iter().map(String::as_str));
        output::find_reference(&String::from_utf8_lossy(&self.run("ls-remote", &args, b"").await?), reference)
    }

    /// Fetches a reference and returns its commit ID, or `None` if the commit is too large. The reference may have
    /// moved to a newer commit since it was looked up.
    async fn fetch(&self, reference: &Reference) -> Result<Option<String>, FetchError> {
        let format = if reference.commit.len() == 64 { "--object-format=sha256" } else { "--object-format=sha1" };
        self.run("init", &["--quiet", "--bare", "--template=", format], b"").await?;
        // With `--stdin`, git starts its helpers only after the resource limits are in effect.
        let args = ["fetch", "--quiet", "--depth=1", "--no-tags", "--stdin", "--", self.url.as_str()];
        let refspec = format!("+{}:{LOCAL_REFERENCE}\n", reference.name);
        match self.git.run(&args, refspec.as_bytes()).await? {
            Ok(_) => {}
            Err(Failure::Exited(stderr)) if self.git.has_hit_file_limit(&stderr) => return Ok(None),
            Err(failure) => return Err(self.explain("fetch", failure)),
        }
        let commit = self.run("rev-parse", &["--verify", &format!("{LOCAL_REFERENCE}^{{commit}}")], b"").await?;
        Ok(Some(String::from_utf8_lossy(&commit).trim().to_owned()))
    }

    /// Reads the rule files below `path`, the files that they include, and the possible hash lists beside them.
    async fn read(&self, commit: &str, path: &str) -> Result<Content, FetchError> {
        let (tree, path) = (self.run("ls-tree", &["-r", "-l", "-z", commit], b"").await?, path.to_owned());
        let entries = blocking(move || output::entries(&tree)).await?;
        let mut targets = Files::new();
        if !entries.links.is_empty() {
            self.read_blobs(links::to_read(&entries), &mut targets).await?;
        }
        let hash_lists = self.request.hash_lists;
        let select = move || {
            let links::Followed { path, files, skipped } = links::follow(entries, &targets, &path);
            (Selection::new(files, &path, hash_lists), skipped)
        };
        let (selection, skipped_links) = blocking(select).await?;
        let mut selection = match selection {
            Ok(selection) => selection,
            Err(reason) => return Ok(Content::Unusable(reason)),
        };
        let (mut rules, mut includes) = (Files::new(), Files::new());
        let mut names = self.read_blobs(std::mem::take(&mut selection.rules), &mut rules).await?;
        for _ in 0..rules::MAX_INCLUDE_DEPTH {
            match selection.take_includes(&names) {
                Ok(blobs) if blobs.is_empty() => break,
                Ok(blobs) => names = self.read_blobs(blobs, &mut includes).await?,
                Err(reason) => return Ok(Content::Unusable(reason)),
            }
        }
        // The worker loads or reports the hash lists among the files that nothing includes.
        let (lists, unread_lists) = match selection.take_lists() {
            Ok(lists) => lists,
            Err(reason) => return Ok(Content::Unusable(reason)),
        };
        if !lists.is_empty() {
            self.read_blobs(lists, &mut includes).await?;
        }
        let skipped = [
            rules::skipped_links_file(skipped_links.iter().map(String::as_str)),
            rules::skipped_extensions_file(selection.misnamed()),
            rules::skipped_lists_file(unread_lists.iter().map(String::as_str)),
        ];
        for (path, records) in skipped.into_iter().flatten() {
            rules.entry(path.to_owned()).or_insert(records);
        }
        Ok(Content::Files { rules, includes })
    }

    /// Adds the contents of `blobs` to `files`. Returns the base names of the files named in the blobs' `include`
    /// directives.
    async fn read_blobs(&self, blobs: Vec<Blob>, files: &mut Files) -> Result<BTreeSet<String>, FetchError> {
        // Git's output and the contents are two copies.
        let _charge = budget::charge(2 * blobs.iter().map(|blob| blob.bytes).sum::<usize>()).await;
        let ids: String = blobs.iter().flat_map(|blob| [blob.id.as_str(), "\n"]).collect();
        let batch = self.run("cat-file", &["--batch", "--buffer"], ids.as_bytes()).await?;
        let unexpected = || FetchError::Git { command: "cat-file", message: "its output is incomplete".to_owned() };
        let contents = output::contents(&batch, &blobs).ok_or_else(unexpected)?;
        let (names, contents) = blocking(move || (selection::included_names(&contents), contents)).await?;
        files.extend(blobs.into_iter().map(|blob| blob.path).zip(contents));
        Ok(names)
    }

    async fn run(&self, command: &'static str, args: &[&str], input: &[u8]) -> Result<Vec<u8>, FetchError> {
        let output = Box::pin(self.git.run(&[&[command], args].concat(), input)).await?;
        output.map_err(|failure| self.explain(command, failure))
    }

    fn explain(&self, command: &'static str, failure: Failure) -> FetchError {
        remote::explain(command, failure, &self.url, self.via.as_ref(), self.request.credentials)
    }
}
