//! Looks up one file's hashes in datasets, as a scan would. Reads no file.

use std::time::Duration;

use enrichment::Datasets;
use futures::future::join_all;
use protocol::{ConvertError, v1};
use tokio::time::timeout;
use types::{ContentHashes, DatasetRoles, Digest, Name};

use crate::job::{CorpusDatasets, answers};

/// Timeout for one dataset, whatever its own deadline and retries. It is shorter than the leader's timeout, so that a
/// slow dataset does not hide the values of the others.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Converts the datasets of an order.
pub(super) fn from_wire(names: Vec<String>, roles: Option<v1::DatasetRoles>) -> Result<CorpusDatasets, ConvertError> {
    let roles = roles.map(|roles| roles.to_roles()).transpose()?.unwrap_or_default();
    Ok(CorpusDatasets { names: protocol::names("datasets", names)?, roles, ..CorpusDatasets::default() })
}

pub(super) async fn execute(
    client: &Datasets,
    order: v1::LookUpDatasetsOrder,
) -> Result<v1::LookUpDatasetsReport, ConvertError> {
    let v1::LookUpDatasetsOrder { sha256, sha1, md5, datasets, dataset_roles } = order;
    let sha256 =
        Digest::try_from(sha256.as_slice()).map_err(|source| ConvertError::Digest { field: "sha256", source })?;
    let hashes = ContentHashes { sha256, sha1: sha1.try_into().ok(), md5: md5.try_into().ok() };
    let CorpusDatasets { names, roles, .. } = from_wire(datasets, dataset_roles)?;
    let facts = join_all(names.iter().map(|name| look_up(client, name, &roles, hashes))).await;
    Ok(v1::LookUpDatasetsReport { facts: facts.concat() })
}

async fn look_up(client: &Datasets, name: &Name, roles: &DatasetRoles, hashes: ContentHashes) -> Vec<v1::FileFact> {
    let only = CorpusDatasets { names: vec![name.clone()], roles: roles.clone(), ..CorpusDatasets::default() };
    match timeout(TIMEOUT, answers::fetch(client, &only, &[hashes])).await {
        Ok(all) => all.into_iter().flat_map(|answers| answers.results).map(answers::to_wire).collect(),
        Err(_) => {
            let reason = format!("its servers did not answer within {TIMEOUT:?}");
            vec![v1::FileFact::unavailable(name.as_str(), &reason)]
        }
    }
}

#[cfg(test)]
mod tests {
    use enrichment::Options;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn server_that_hangs_does_not_hide_the_other_datasets() {
        // The kernel accepts connections, and nothing answers them.
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let source = format!("hung=redis://{}", listener.local_addr().unwrap()).parse().unwrap();
        let client = Datasets::new(vec![source], Options { deadline: TIMEOUT * 100, ..Options::default() }).unwrap();
        let datasets = vec!["hung".to_owned(), "other".to_owned()];
        let order = v1::LookUpDatasetsOrder { sha256: vec![0; 32], datasets, ..Default::default() };

        let facts = execute(&client, order).await.unwrap().facts;
        assert_eq!(facts[0], v1::FileFact::unavailable("hung", "its servers did not answer within 3s"));
        let Some(v1::file_fact::Knowledge::Unavailable(reason)) = &facts[1].knowledge else { panic!("{facts:?}") };
        assert!(reason.contains("no server configured"), "{reason}");
    }
}
