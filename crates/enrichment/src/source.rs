//! Parses the address and options of a dataset's servers.

use std::{path::PathBuf, str::FromStr, time::Duration};

use types::{Name, NameError};

/// A parsed `NAME=redis://HOST:PORT[,HOST:PORT..][/DB][?OPTION=VALUE&..]`. The scheme `rediss://` enables TLS.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Source {
    /// The dataset's name, as used by corpora.
    pub name: Name,
    /// The dataset name to send in `KV.VERSION`, if the servers use a name other than `name`.
    pub served_name: Option<Name>,
    /// One or more `HOST:PORT` addresses. In a cluster they are seed nodes, from which the others are discovered.
    pub servers: Vec<String>,
    /// Database number; 0 in a cluster.
    pub database: u32,
    /// The prefix prepended to each key.
    pub prefix: String,
    /// Whether the servers use the Redis Cluster protocol.
    pub cluster: bool,
    /// Timeout for one batch of keys, including connection setup. `None` selects the default.
    pub deadline: Option<Duration>,
    /// The Redis ACL user name.
    pub user: Option<String>,
    /// A file whose first line is the password.
    pub password_file: Option<PathBuf>,
    /// A file with the CA certificates that verify the servers. Setting it enables TLS.
    pub ca_file: Option<PathBuf>,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SourceError {
    #[error("invalid dataset {text:?}: expected NAME=redis://HOST:PORT[,HOST:PORT][/DB][?prefix=P&cluster=true]")]
    Malformed { text: String },
    #[error(transparent)]
    Name(#[from] NameError),
    #[error("invalid address {address:?}: expected HOST:PORT")]
    Address { address: String },
    #[error("invalid database number {text:?}")]
    Database { text: String },
    #[error(
        "unknown option {name:?}; expected cluster=true, prefix=TEXT, prefix_hex=HEX, dataset=NAME, \
         deadline_ms=NUMBER, user=NAME, password_file=PATH or ca_file=PATH"
    )]
    Option { name: String },
    #[error("invalid value {value:?} for option {name}")]
    Value { name: &'static str, value: String },
    #[error("rediss:// needs ca_file=PATH, a PEM file with the CA certificates that verify the servers")]
    MissingCaFile,
    #[error("ca_file=PATH requires TLS; use rediss://")]
    CaFileWithoutTls,
    #[error("a Redis cluster supports only database 0; remove /DB from the URL")]
    ClusterDatabase,
    #[error("several servers require cluster=true; add it, or specify one server")]
    SeveralServers,
    #[error("do not put a password on the command line, where every local user can read it; use password_file=PATH")]
    Password,
}

impl FromStr for Source {
    type Err = SourceError;

    fn from_str(text: &str) -> Result<Self, SourceError> {
        use SourceError::{CaFileWithoutTls, ClusterDatabase, MissingCaFile, SeveralServers};
        Self::parse(text).map_err(|error| match error {
            MissingCaFile | CaFileWithoutTls | ClusterDatabase | SeveralServers => error,
            // An `@` suggests that the URL contains a password, so return an error that does not quote the URL. A
            // password with `/`, `?` or `=` could be parsed as any part of the URL, and the other errors would leak it.
            _ if text.contains('@') => SourceError::Password,
            _ => error,
        })
    }
}

impl Source {
    fn parse(text: &str) -> Result<Self, SourceError> {
        let malformed = || SourceError::Malformed { text: text.chars().take(200).collect() };
        let (name, url) = text.split_once('=').ok_or_else(malformed)?;
        let (scheme, rest) = url.split_once("://").ok_or_else(malformed)?;
        let is_tls = match scheme {
            "redis" => false,
            "rediss" => true,
            _ => return Err(malformed()),
        };
        let (location, options) = rest.split_once('?').unwrap_or((rest, ""));
        let (servers, database) = location.split_once('/').unwrap_or((location, ""));
        if servers.contains('@') {
            return Err(SourceError::Password);
        }
        let database = match database {
            "" => 0,
            text => text.parse().map_err(|_| SourceError::Database { text: text.to_owned() })?,
        };
        let mut source = Self {
            name: name.trim().parse()?,
            served_name: None,
            servers: servers.split(',').map(address).collect::<Result<_, _>>()?,
            database,
            prefix: String::new(),
            cluster: false,
            deadline: None,
            user: None,
            password_file: None,
            ca_file: None,
        };
        options.split('&').filter(|option| !option.is_empty()).try_for_each(|option| source.set(option))?;
        match source {
            Source { ca_file: None, .. } if is_tls => Err(SourceError::MissingCaFile),
            Source { ca_file: Some(_), .. } if !is_tls => Err(SourceError::CaFileWithoutTls),
            Source { cluster: true, database: 1.., .. } => Err(SourceError::ClusterDatabase),
            Source { cluster: false, ref servers, .. } if servers.len() > 1 => Err(SourceError::SeveralServers),
            source => Ok(source),
        }
    }

    fn set(&mut self, option: &str) -> Result<(), SourceError> {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        let invalid = |name| SourceError::Value { name, value: value.to_owned() };
        match name {
            "cluster" => self.cluster = value.parse().map_err(|_| invalid("cluster"))?,
            "prefix" => value.clone_into(&mut self.prefix),
            "prefix_hex" => self.prefix = types::key_prefix::from_hex(value).ok_or_else(|| invalid("prefix_hex"))?,
            "dataset" => self.served_name = Some(value.parse().map_err(|_| invalid("dataset"))?),
            "deadline_ms" => {
                let ms =
                    value.parse().ok().filter(|ms| (1..=60_000).contains(ms)).ok_or_else(|| invalid("deadline_ms"))?;
                self.deadline = Some(Duration::from_millis(ms));
            }
            "user" => self.user = Some(value.to_owned()),
            "password_file" if value.is_empty() => return Err(invalid("password_file")),
            "password_file" => self.password_file = Some(value.into()),
            "ca_file" if value.is_empty() => return Err(invalid("ca_file")),
            "ca_file" => self.ca_file = Some(value.into()),
            _ => return Err(SourceError::Option { name: name.to_owned() }),
        }
        Ok(())
    }
}

fn address(text: &str) -> Result<String, SourceError> {
    match types::parse::split_address(text) {
        Some(_) => Ok(text.to_owned()),
        None => Err(SourceError::Address { address: text.chars().take(80).collect() }),
    }
}
