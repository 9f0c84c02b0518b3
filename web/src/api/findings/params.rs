//! Parses and validates the query parameters for filtering and pagination.
//!
//! A misspelled filter would select more findings than intended, so unknown parameters are rejected.

use axum::{extract::FromRequestParts, http::request::Parts};
use findings_index::{Cursor, Filter, SortBy};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use types::Timestamp;

use super::types::{FindingFilter, FindingSort, PageParams};
use crate::ApiError;

/// The parameters that may be repeated.
const LISTS: [&str; 8] = ["rule", "severity", "tag", "corpus", "host", "ruleset", "state", "assignee"];
const MAX_LIST_VALUES: usize = 100;
const MAX_VALUE_BYTES: usize = 4096;
const DEFAULT_LIMIT: u32 = 50;
const MAX_LIMIT: u32 = 1000;

/// The parameters in a query string. A handler first removes its own parameters, and then parses the rest as a filter.
pub(super) struct Params(Map<String, Value>);

impl<S: Send + Sync> FromRequestParts<S> for Params {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ApiError> {
        let mut params = Map::new();
        for (name, text) in url::form_urlencoded::parse(parts.uri.query().unwrap_or_default().as_bytes()) {
            let value = match (&*name, text.parse()) {
                ("gone" | "inbox" | "suppressed", Ok(flag)) => Value::Bool(flag),
                _ => text.into(),
            };
            match params.get_mut(&*name) {
                Some(Value::Array(values)) => values.push(value),
                Some(_) => return Err(invalid(format!("{name} must not be repeated"))),
                None if LISTS.contains(&&*name) => _ = params.insert(name.into(), vec![value].into()),
                None => _ = params.insert(name.into(), value),
            }
        }
        Ok(Self(params))
    }
}

impl Params {
    pub(super) fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, ApiError> {
        let value = self.0.remove(name).map(serde_json::from_value).transpose();
        value.map_err(|error| invalid(format!("{name}: {error}")))
    }

    pub(super) fn take_required<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, ApiError> {
        self.take(name)?.ok_or_else(|| invalid(format!("{name} is required")))
    }

    /// Removes the parameter `limit`. Text that is no number becomes 0, which no list accepts.
    pub(super) fn take_limit(&mut self) -> Result<Option<u32>, ApiError> {
        Ok(self.take::<String>("limit")?.map(|text| text.parse().unwrap_or(0)))
    }

    /// Parses a filter with its sort order, and the pagination parameters `cursor` and `limit`.
    pub(super) fn into_page(mut self) -> Result<(Filter, Option<Cursor>, usize), ApiError> {
        let limit = self.take_limit()?;
        let PageParams { sort, cursor, limit } =
            PageParams { sort: self.take("sort")?, cursor: self.take("cursor")?, limit };
        let limit = limit.unwrap_or(DEFAULT_LIMIT);
        if !(1..=MAX_LIMIT).contains(&limit) {
            return Err(invalid(format!("limit must be a number from 1 to {MAX_LIMIT}")));
        }
        let sort = match sort {
            None | Some(FindingSort::Time) => SortBy::Time,
            Some(FindingSort::Severity) => SortBy::Severity,
        };
        let cursor = cursor.map(|text| text.parse::<Cursor>()).transpose().map_err(ApiError::invalid)?;
        if cursor.is_some_and(|cursor| cursor.sort_by() != sort) {
            return Err(invalid("the cursor belongs to another sort order; omit it to start at the first page"));
        }
        Ok((Filter { sort, ..self.into_filter()? }, cursor, limit as usize))
    }

    pub(super) fn into_filter(self) -> Result<Filter, ApiError> {
        serde_path_to_error::deserialize::<_, FindingFilter>(Value::Object(self.0)).map_err(invalid)?.validate()
    }
}

impl FindingFilter {
    pub(super) fn validate(self) -> Result<Filter, ApiError> {
        let Self { rule, severity, tag, corpus, host, ruleset, state: states, assignee, path, note, text, .. } = self;
        let Self { min_severity, since, until, sha256, file_sha256, gone, inbox, suppressed, .. } = self;
        let lists = [&rule, &severity, &tag, &corpus, &host, &ruleset, &assignee];
        if lists.iter().any(|list| list.len() > MAX_LIST_VALUES) || states.len() > MAX_LIST_VALUES {
            return Err(ApiError::invalid(format!("a filter may have at most {MAX_LIST_VALUES} values per field")));
        }
        if lists.into_iter().flatten().chain(&path).chain(&note).chain(&text).any(|value| value.len() > MAX_VALUE_BYTES)
        {
            return Err(ApiError::invalid(format!("each filter value must be at most {MAX_VALUE_BYTES} bytes long")));
        }
        rule.iter().try_for_each(|pattern| types::check_rule_pattern(pattern)).map_err(invalid)?;
        tag.iter().try_for_each(|tag| types::check_tag(tag)).map_err(invalid)?;
        let is_only_open =
            suppressed == Some(false) && !states.is_empty() && states.iter().all(|state| state.is_open());
        Ok(Filter::from_input(Filter {
            rules: rule.iter().flat_map(|rule| rule.parse()).collect(),
            severities: severity,
            min_severity,
            tags: tag,
            rulesets: ruleset,
            corpora: corpus,
            hosts: host,
            states,
            since: since.map(|time| Timestamp(time.as_ms())),
            until: until.map(|time| Timestamp(time.as_ms())),
            sha256: sha256.map(|text| text.parse()).transpose().map_err(ApiError::invalid)?,
            file_sha256: file_sha256.map(|text| text.parse()).transpose().map_err(ApiError::invalid)?,
            path: path.map(String::into_bytes),
            note,
            text,
            gone: gone.unwrap_or(false),
            inbox: inbox.unwrap_or(is_only_open && gone != Some(false)),
            suppressed,
            assignees: assignee,
            ..Filter::default()
        }))
    }
}

fn invalid(reason: impl ToString) -> ApiError {
    ApiError::invalid(format!("invalid query: {}", reason.to_string().chars().take(500).collect::<String>()))
}
