//! The site file: the site's storage, its cells, and the settings of tenants.

use std::{collections::BTreeMap, fmt, marker::PhantomData, path::Path, time::Duration};

use protocol::v1;
use scheduling::location;
use serde::{Deserialize, Deserializer, de};
use types::{Name, Tenant, parse};
use url::Url;

const DEFAULT_ISOLATE_ABOVE_FILES: u64 = 100_000_000;
const DEFAULT_ISOLATE_AFTER: Duration = Duration::from_secs(600);

/// The configuration that a site's routers and controllers share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteFile {
    /// URL of the site's storage, which records each tenant's cell and the progress of tenant moves.
    pub storage: String,
    /// The isolation threshold: a tenant with more files than this is moved to a spare cell.
    pub isolate_above_files: u64,
    /// How long a tenant's file count must exceed `isolate_above_files` before the tenant is moved to a spare cell.
    pub isolate_after: Duration,
    pub cells: BTreeMap<Name, CellConfig>,
    pub tenants: BTreeMap<Tenant, TenantConfig>,
    /// If true, only tenants that are listed in `tenants` can be created. This ensures that a tenant's settings exist
    /// before the tenant is created.
    pub listed_tenants_only: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CellConfig {
    /// `HOST:PORT` of the cell's members.
    pub addresses: Vec<String>,
    /// Reserves the cell for a single tenant.
    #[serde(default)]
    pub spare: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TenantConfig {
    /// URL prefixes under which the tenant's corpora must be located. `None` leaves the cell's setting unchanged.
    pub allowed_prefixes: Option<Vec<String>>,
}

/// The site file as deserialized, before validation.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    storage: String,
    isolate_above_files: Option<u64>,
    isolate_after: Option<String>,
    #[serde(deserialize_with = "unique_keys")]
    cells: BTreeMap<Name, CellConfig>,
    #[serde(default, deserialize_with = "unique_keys")]
    tenants: BTreeMap<Name, TenantConfig>,
    #[serde(default)]
    listed_tenants_only: bool,
}

impl SiteFile {
    /// Parses and validates YAML. Relative paths are resolved against `dir`, which must be absolute.
    pub fn parse(text: &str, dir: &Path) -> Result<Self, String> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let document: Document = yaml_serde::from_str(text).map_err(|error| error.to_string())?;
        check_cells(&document.cells)?;
        let isolate_after = document.isolate_after.as_deref().map(parse::duration).transpose();
        let tenants = document.tenants.into_iter().map(|(name, config)| {
            let prefixes = config.allowed_prefixes.map(|prefixes| resolve_prefixes(&prefixes, dir)).transpose();
            let allowed_prefixes = prefixes.map_err(|error| format!("tenants.{name}.allowed_prefixes: {error}"))?;
            Ok((Tenant(name), TenantConfig { allowed_prefixes }))
        });
        Ok(Self {
            storage: resolve(&document.storage, dir).map_err(|error| format!("storage: {error}"))?,
            isolate_above_files: document.isolate_above_files.unwrap_or(DEFAULT_ISOLATE_ABOVE_FILES),
            isolate_after: isolate_after
                .map_err(|error| format!("isolate_after: {error}"))?
                .unwrap_or(DEFAULT_ISOLATE_AFTER),
            cells: document.cells,
            tenants: tenants.collect::<Result<_, String>>()?,
            listed_tenants_only: document.listed_tenants_only,
        })
    }

    /// Returns the URL prefixes that the site file allows for a tenant's corpora.
    pub fn allowed_prefixes(&self, tenant: &Tenant) -> Option<v1::AllowedPrefixes> {
        Some(v1::AllowedPrefixes { urls: self.tenants.get(tenant)?.allowed_prefixes.clone()? })
    }
}

fn check_cells(cells: &BTreeMap<Name, CellConfig>) -> Result<(), String> {
    if cells.values().all(|cell| cell.spare) {
        return Err("cells: list at least one cell that is not a spare".to_owned());
    }
    let mut owners = BTreeMap::new();
    for (name, cell) in cells {
        if cell.addresses.is_empty() {
            return Err(format!("cells.{name}.addresses: list the HOST:PORT of at least one member"));
        }
        for address in &cell.addresses {
            parse::address(address).map_err(|error| format!("cells.{name}.addresses: {address:?}: {error}"))?;
            if let Some(other) = owners.insert(address, name).filter(|other| *other != name) {
                return Err(format!("cells {other} and {name} both list {address}; cells must be separate clusters"));
            }
        }
    }
    Ok(())
}

fn resolve_prefixes(prefixes: &[String], dir: &Path) -> Result<Vec<String>, String> {
    let urls: Result<Vec<_>, _> = prefixes.iter().map(|prefix| resolve(prefix, dir)).collect();
    location::normalize_prefixes(&urls?)
}

/// Returns the URL of a location that is written as a URL or as a path.
fn resolve(location: &str, dir: &Path) -> Result<String, String> {
    if location.contains("://") {
        return Ok(location.to_owned());
    }
    let url = Url::from_file_path(dir.join(location)).ok().filter(|_| !location.is_empty());
    // Parsing removes `..` segments.
    let url = url.and_then(|url| Url::parse(url.as_str()).ok());
    url.map(String::from).ok_or_else(|| format!("expected a directory or a URL, not {location:?}"))
}

/// Deserializes a map, and rejects a repeated key instead of keeping only its last value.
fn unique_keys<'de, D: Deserializer<'de>, V: Deserialize<'de>>(input: D) -> Result<BTreeMap<Name, V>, D::Error> {
    struct Entries<V>(PhantomData<V>);

    impl<'de, V: Deserialize<'de>> de::Visitor<'de> for Entries<V> {
        type Value = BTreeMap<Name, V>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a map from names to settings")
        }

        fn visit_map<A: de::MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
            let mut map = BTreeMap::new();
            while let Some((name, value)) = entries.next_entry::<Name, V>()? {
                if map.insert(name.clone(), value).is_some() {
                    return Err(de::Error::custom(format!("{name} is listed twice")));
                }
            }
            Ok(map)
        }
    }

    input.deserialize_map(Entries(PhantomData))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CELLS: &str = "cells: {a: {addresses: ['a:1']}}";

    fn parse(text: &str) -> Result<SiteFile, String> {
        SiteFile::parse(text, Path::new("/etc/dragnet"))
    }

    #[test]
    fn accepts_a_bom_crlf_comments_and_relative_paths() {
        let text = "\u{feff}# The site.\r\nstorage: ../site # shared\r\nisolate_after: 30s\r\ncells:\r\n  \
                    1: {addresses: ['a:1']}\r\ntenants:\r\n  red: {allowed_prefixes: [red/, 's3://samples/red/']}\r\n";
        let file = parse(text).unwrap();
        assert_eq!((file.storage.as_str(), file.isolate_after.as_secs()), ("file:///etc/site", 30));
        let prefixes = file.allowed_prefixes(&"red".parse().unwrap()).unwrap();
        assert_eq!(prefixes.urls, ["file:///etc/dragnet/red", "s3://samples/red"]);
    }

    #[test]
    fn optional_settings_have_defaults() {
        let file = parse(&format!("storage: s3://site\n{CELLS}\ntenants:\n")).unwrap();
        assert_eq!((file.isolate_above_files, file.isolate_after.as_secs()), (100_000_000, 600));
        assert_eq!(file.allowed_prefixes(&Tenant::default()), None);
        assert!(!file.listed_tenants_only);
        assert!(parse(&format!("storage: s3://site\n{CELLS}\nlisted_tenants_only: true")).unwrap().listed_tenants_only);
    }

    #[test]
    fn errors_name_the_mistake() {
        for (text, expected) in [
            ("cells: {}", "at least one cell"),
            ("cells: {a: {addresses: ['a:1'], spare: true}}", "not a spare"),
            ("cells: {a: {addresses: []}}", "cells.a.addresses"),
            ("cells: {a: {addresses: [host]}}", "cells.a.addresses"),
            ("cells: {A: {addresses: ['a:1']}}", "not a valid name"),
            ("cells: {a: {addresses: ['a:1']}, a: {addresses: ['b:1']}}", "a is listed twice"),
            ("cells: {a: {addresses: ['a:1']}, b: {addresses: ['a:1']}}", "both list a:1"),
            (&format!("{CELLS}\nisolate_above: 5"), "unknown field `isolate_above`"),
            (&format!("{CELLS}\nisolate_after: soon"), "isolate_after"),
            (&format!("{CELLS}\ntenants: {{red: {{allowed_prefixes: ['s3://b/../c']}}}}"), "tenants.red"),
        ] {
            let error = parse(&format!("storage: s3://site\n{text}")).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
