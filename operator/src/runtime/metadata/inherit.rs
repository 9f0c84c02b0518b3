//! Passes labels and annotations from the operator's settings to a resource, and from the resource to its pods.

use crd::{
    AlertDestination, BatchDataset, CommonMetadata, Corpus, Credential, Orchestrator, PodOverrides, ScanWorker, Site,
    SuppressionList, YaraRuleset,
};
use kube::Resource;

use super::{add_missing, claims::without_protection};

/// A resource for which the operator creates objects.
pub trait Owner: Resource<DynamicType = ()> {
    /// Returns the labels and annotations for those objects.
    fn common_metadata(&self) -> &CommonMetadata;
}

/// A resource that a controller reconciles.
pub trait Inherit {
    /// Adds the operator's `defaults` to `spec.commonMetadata`, and the result to the settings of all pods. The more
    /// specific setting of a key takes precedence.
    ///
    /// The runner calls this on its copy of the resource, so controllers treat the result like any other pod setting.
    fn inherit(&mut self, _defaults: &CommonMetadata) {}
}

fn pass_down<'a>(
    defaults: &CommonMetadata,
    common: &mut CommonMetadata,
    all_pods: impl IntoIterator<Item = &'a mut PodOverrides>,
) {
    add_missing(&mut common.labels, &defaults.labels);
    add_missing(&mut common.annotations, &defaults.annotations);
    // The CRDs reject these keys, but a resource may have been stored before a key was reserved.
    common.labels.retain(|key, _| !CommonMetadata::is_reserved(key));
    common.annotations.retain(|key, _| !CommonMetadata::is_reserved(key));
    let for_pods = without_protection(common);
    for pods in all_pods {
        add_missing(&mut pods.labels, &for_pods.labels);
        add_missing(&mut pods.annotations, &for_pods.annotations);
    }
}

impl Inherit for Orchestrator {
    fn inherit(&mut self, defaults: &CommonMetadata) {
        let spec = &mut self.spec;
        let web = spec.web.as_mut().map(|web| &mut web.pods);
        pass_down(defaults, &mut spec.common_metadata, web.into_iter().chain([&mut spec.pods]));
    }
}

impl Inherit for Site {
    fn inherit(&mut self, defaults: &CommonMetadata) {
        let spec = &mut self.spec;
        let web = spec.web.as_mut().map(|web| &mut web.pods);
        let programs = [&mut spec.router.pods, &mut spec.controller.pods];
        pass_down(defaults, &mut spec.common_metadata, web.into_iter().chain(programs));
    }
}

impl Inherit for ScanWorker {
    fn inherit(&mut self, defaults: &CommonMetadata) {
        pass_down(defaults, &mut self.spec.common_metadata, [&mut self.spec.pods]);
    }
}

impl Inherit for BatchDataset {
    fn inherit(&mut self, defaults: &CommonMetadata) {
        pass_down(defaults, &mut self.spec.common_metadata, [&mut self.spec.pods]);
    }
}

impl Inherit for Credential {
    fn inherit(&mut self, defaults: &CommonMetadata) {
        pass_down(defaults, &mut self.spec.common_metadata, []);
    }
}

// The operator creates no objects for these kinds.
impl Inherit for AlertDestination {}
impl Inherit for Corpus {}
impl Inherit for SuppressionList {}
impl Inherit for YaraRuleset {}

macro_rules! impl_owner {
    ($($kind:ty),*) => {$(
        impl Owner for $kind {
            fn common_metadata(&self) -> &CommonMetadata {
                &self.spec.common_metadata
            }
        }
    )*};
}

impl_owner!(BatchDataset, Credential, Orchestrator, ScanWorker, Site);
