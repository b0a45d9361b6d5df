//! Options of consumer groups. They are in the metadata, because any node must accept a change and
//! they outlive the group.

use super::draft::Draft;
use super::{AlterGroupConfig, Reply, features};
use crate::records::{FeatureLevel, GroupConfig, GroupConfigChanged};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::ops::RangeInclusive;

/// Groups with options. Each takes at most about 300 bytes in the image.
const MAX_GROUP_CONFIGS: usize = 10_000;

const HEARTBEAT_INTERVALS_MS: RangeInclusive<u32> = 100..=60_000;

/// Sets and deletes options. No record is written if nothing changes.
pub(super) fn alter(draft: &mut Draft, request: &AlterGroupConfig) -> Result<Reply, ApiError> {
    let (image, group) = (draft.image(), &request.group);
    let before = image.group_config(group);
    let config = GroupConfig {
        session_timeout_ms: request.session_timeout_ms.unwrap_or(before.session_timeout_ms),
        heartbeat_interval_ms: request
            .heartbeat_interval_ms
            .unwrap_or(before.heartbeat_interval_ms),
    };
    if config == before {
        return Ok(Reply::GroupConfigAltered);
    }
    if image.feature_level < FeatureLevel::GROUP_CONFIGS {
        return Err(features::too_low(image.feature_level, FeatureLevel::GROUP_CONFIGS));
    }
    let invalid = |message: String| ApiError::new(ErrorReason::InvalidConfig, message);
    check(config).map_err(invalid)?;
    if before == GroupConfig::default() && image.group_configs.len() >= MAX_GROUP_CONFIGS {
        return Err(invalid(format!(
            "at most {MAX_GROUP_CONFIGS} groups can have options; delete those of unused groups"
        )));
    }
    if !request.validate_only {
        draft.push(GroupConfigChanged { group: group.clone(), config });
    }
    Ok(Reply::GroupConfigAltered)
}

fn check(config: GroupConfig) -> Result<(), String> {
    let (session, interval) = (GroupConfig::SESSION_TIMEOUT, GroupConfig::HEARTBEAT_INTERVAL);
    for (name, value, range) in [
        (session, config.session_timeout_ms, GroupConfig::SESSION_TIMEOUTS_MS),
        (interval, config.heartbeat_interval_ms, HEARTBEAT_INTERVALS_MS),
    ] {
        if let Some(value) = value.filter(|value| !range.contains(value)) {
            return Err(format!(
                "{name} must be {} to {}, got {value}",
                range.start(),
                range.end()
            ));
        }
    }
    match config.session_timeout_ms.zip(config.heartbeat_interval_ms) {
        Some((session_ms, interval_ms)) if session_ms <= interval_ms => {
            Err(format!("{session} must be greater than {interval}"))
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::image::Image;

    type Change = Option<Option<u32>>;

    fn image() -> Image {
        Image { feature_level: FeatureLevel::GROUP_CONFIGS, ..Image::default() }
    }

    fn change(image: &Image, session: Change, interval: Change) -> Result<Image, ErrorReason> {
        let request = AlterGroupConfig {
            group: "g".to_owned(),
            session_timeout_ms: session,
            heartbeat_interval_ms: interval,
            validate_only: false,
        };
        let mut draft = Draft::on(image);
        alter(&mut draft, &request).map_err(|error| error.reason)?;
        Ok(draft.finish().1)
    }

    #[test]
    fn options_change_separately_and_survive_a_snapshot() {
        let image = change(&image(), Some(Some(9_000)), None).unwrap();
        let image = change(&image, None, Some(Some(2_000))).unwrap();
        let both =
            GroupConfig { session_timeout_ms: Some(9_000), heartbeat_interval_ms: Some(2_000) };
        assert_eq!(image.group_config("g"), both);
        assert_eq!(Image::from_records(&image.to_records()).unwrap().group_config("g"), both);
        assert!(change(&image, Some(None), Some(None)).unwrap().group_configs.is_empty());
    }

    #[test]
    fn invalid_values_are_rejected() {
        for (session, interval) in [(3_999, 500), (9_000, 99), (9_000, 9_000)] {
            let result = change(&image(), Some(Some(session)), Some(Some(interval)));
            assert_eq!(result.err(), Some(ErrorReason::InvalidConfig));
        }
    }

    #[test]
    fn only_deleting_is_possible_below_the_feature_level() {
        let image = Image { feature_level: FeatureLevel(4), ..Image::default() };
        let result = change(&image, Some(Some(9_000)), None);
        assert_eq!(result.err(), Some(ErrorReason::FeatureLevelTooLow));
        assert_eq!(change(&image, Some(None), None), Ok(image.clone()));
    }

    #[test]
    fn the_number_of_groups_with_options_is_limited() {
        let mut image = image();
        let config = GroupConfig { session_timeout_ms: Some(9_000), heartbeat_interval_ms: None };
        for number in 1..MAX_GROUP_CONFIGS {
            image.group_configs.insert(number.to_string(), config);
        }
        let full = change(&image, Some(Some(9_000)), None).expect("the last one");
        change(&full, Some(Some(8_000)), None).expect("it has options already");
        image.group_configs.insert("other".to_owned(), config);
        assert_eq!(change(&image, Some(Some(9_000)), None).err(), Some(ErrorReason::InvalidConfig));
    }
}
