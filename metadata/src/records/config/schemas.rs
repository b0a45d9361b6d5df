//! Rules for the options that validate records.

use super::{ConfigError, SchemaValidation, TopicConfig, TopicOptions};

#[must_use]
pub fn is_schema_option(name: &str) -> bool {
    name.starts_with("schema.")
}

impl TopicOptions {
    pub(in crate::records) fn has_schema_options(&self) -> bool {
        self.schema_key_validation.or(self.schema_value_validation).is_some()
            || self.schema_key_version.or(self.schema_value_version).is_some()
            || self.schema_validation_action.is_some()
    }
}

impl TopicConfig {
    #[must_use]
    pub fn validates_schemas(&self) -> bool {
        [self.schema_key_validation, self.schema_value_validation] != [SchemaValidation::None; 2]
    }

    /// As a cluster's default, validation would also reject the records of tools and frameworks.
    pub(crate) fn check_schema_defaults(&self) -> Result<(), ConfigError> {
        let enabled = self
            .entries()
            .find(|(name, value, _)| name.ends_with(".validation") && value != "none");
        let expected = "none: enable validation on each topic that needs it".to_owned();
        enabled
            .map_or(Ok(()), |(name, value, _)| Err(ConfigError::BadValue { name, value, expected }))
    }
}
