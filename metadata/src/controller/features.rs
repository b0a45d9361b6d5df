//! The cluster's feature level (Kafka's `metadata.version`, KIP-584): the controller writes
//! only records that this level allows.
//!
//! A new release may write records that the previous one cannot read. Written during a rolling
//! upgrade, they would stop every node that is not upgraded yet. So the level stays until an
//! operator raises it, which needs the support of every registered node. There is no
//! downgrade: the log may contain what the level allows.
//!
//! A command whose records need a higher level is refused as a whole. So decisions that must
//! always be possible (fencing, elections) are written in records of the first level.

use super::draft::{Draft, Mark};
use super::{ControllerOptions, Reply};
use crate::image::Image;
use crate::records::{
    AutopilotMode, FeatureLevel, FeatureLevelFinalised, FeatureLevels, MetadataRecord,
};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, MetadataOffset, NodeId};

/// A new cluster starts at the newest level of its first controller. The first level needs no
/// record: it applies when no record says otherwise.
pub(super) fn begin(draft: &mut Draft, options: &ControllerOptions) {
    let levels = options.levels;
    let is_new = draft.image().offset == MetadataOffset(0);
    if is_new && levels.max > FeatureLevel::FIRST {
        raise(draft, options, levels.max);
        if levels.max >= FeatureLevel::AUTOPILOT {
            draft.extend(draft.image().placement.edit_cluster(|it| it.mode = AutopilotMode::On));
        }
    }
}

fn raise(draft: &mut Draft, options: &ControllerOptions, level: FeatureLevel) {
    let identity = draft.image().identity.unwrap_or(options.new_identity);
    let identity = (level >= FeatureLevel::SAFE_RECOVERY).then_some(identity);
    draft.push(FeatureLevelFinalised { level, identity });
}

/// Reverts a command's records if the cluster's level does not allow them.
pub(super) fn within_level(
    draft: &mut Draft,
    before: &Mark,
    reply: Result<Reply, ApiError>,
) -> Result<Reply, ApiError> {
    let needed = draft.records_since(before).iter().map(MetadataRecord::level).max();
    let finalised = draft.image().feature_level;
    match needed.filter(|needed| *needed > finalised) {
        None => reply,
        Some(needed) => {
            draft.restore(before);
            Err(too_low(finalised, needed))
        }
    }
}

impl Image {
    /// # Errors
    /// `FEATURE_LEVEL_TOO_LOW`.
    pub fn require_level(&self, needed: FeatureLevel) -> Result<(), ApiError> {
        if self.feature_level < needed { Err(too_low(self.feature_level, needed)) } else { Ok(()) }
    }
}

pub(super) fn too_low(finalised: FeatureLevel, needed: FeatureLevel) -> ApiError {
    let message = format!(
        "this needs feature level {needed}, and the cluster is at {finalised}: once every node \
         has a release that supports it, run `ottla cluster features --upgrade {needed}`"
    );
    let error = ApiError::new(ErrorReason::FeatureLevelTooLow, message);
    error.with("finalised", finalised).with("needed", needed)
}

/// Refuses a node whose release does not support the cluster's level.
pub(super) fn check_supported(
    finalised: FeatureLevel,
    node: NodeId,
    levels: FeatureLevels,
) -> Result<(), ApiError> {
    if levels.contains(finalised) {
        return Ok(());
    }
    let advice = if levels.max < finalised {
        "start it with a newer release"
    } else {
        "first raise the level using the previous release"
    };
    let message = format!(
        "the cluster is at feature level {finalised}, and the release of node {node} supports \
         {levels}: {advice}"
    );
    Err(unsupported(message).with("finalised", finalised))
}

pub(super) fn finalise(
    draft: &mut Draft,
    options: &ControllerOptions,
    level: Option<FeatureLevel>,
) -> Result<Reply, ApiError> {
    let levels = options.levels;
    let (image, level) = (draft.image(), level.unwrap_or(levels.max));
    let finalised = image.feature_level;
    if level == finalised {
        return Ok(Reply::FeaturesUpgraded { level, changed: false });
    }
    if level < finalised {
        let message = format!(
            "the cluster is at feature level {finalised} and cannot be downgraded to {level}: its \
             metadata may contain records that require {finalised}"
        );
        return Err(ApiError::invalid(message));
    }
    check_all_support(image, levels, level)?;
    raise(draft, options, level);
    Ok(Reply::FeaturesUpgraded { level, changed: true })
}

/// Fenced nodes count: they may return with their old release.
fn check_all_support(
    image: &Image,
    levels: FeatureLevels,
    level: FeatureLevel,
) -> Result<(), ApiError> {
    if !levels.contains(level) {
        let message = format!(
            "feature level {level} is not known to the controller's release, which supports \
             {levels}"
        );
        return Err(unsupported(message));
    }
    let behind = image.brokers.values().filter(|broker| !broker.levels.contains(level));
    let behind: Vec<String> = behind
        .map(|broker| format!("node {} (supports {})", broker.node_id, broker.levels))
        .collect();
    if behind.is_empty() {
        return Ok(());
    }
    let message = format!(
        "feature level {level} is not supported by {}: start every node with a release that \
         supports it first, or remove the node",
        behind.join(", ")
    );
    Err(unsupported(message))
}

fn unsupported(message: String) -> ApiError {
    ApiError::new(ErrorReason::UnsupportedFeatureLevel, message)
}
