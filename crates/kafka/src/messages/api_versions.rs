//! What a broker offers. The only message with tagged fields that a client needs: the features of
//! the cluster (KIP-584).

use crate::{ErrorCode, Malformed, Reader, Wire, Writer};

structures! {
    ApiVersionsRequest {
        client_software_name: String [3..],
        client_software_version: String [3..],
    }
    ApiVersion {
        api_key: i16,
        min_version: i16,
        max_version: i16,
    }
    SupportedFeature {
        name: String,
        min_version: i16,
        max_version: i16,
    }
    FinalizedFeature {
        name: String,
        max_version_level: i16,
        min_version_level: i16,
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiVersionsResponse {
    pub error_code: ErrorCode,
    pub api_keys: Vec<ApiVersion>,
    pub throttle_time_ms: i32,
    /// From version 3 on, as what follows.
    pub supported_features: Vec<SupportedFeature>,
    pub finalized_features_epoch: i64,
    pub finalized_features: Vec<FinalizedFeature>,
}

impl Default for ApiVersionsResponse {
    fn default() -> Self {
        Self {
            error_code: ErrorCode::None,
            api_keys: Vec::new(),
            throttle_time_ms: 0,
            supported_features: Vec::new(),
            finalized_features_epoch: -1,
            finalized_features: Vec::new(),
        }
    }
}

const SUPPORTED: u32 = 0;
const EPOCH: u32 = 1;
const FINALIZED: u32 = 2;

impl Wire for ApiVersionsResponse {
    const LEAST: usize = 2;

    fn read(from: &mut Reader) -> Result<Self, Malformed> {
        let mut read =
            Self { error_code: Wire::read(from)?, api_keys: Wire::read(from)?, ..Self::default() };
        if from.version >= 1 {
            read.throttle_time_ms = Wire::read(from)?;
        }
        from.tags(|tag, mut value| {
            match tag {
                SUPPORTED => read.supported_features = Wire::read(&mut value)?,
                EPOCH => read.finalized_features_epoch = Wire::read(&mut value)?,
                FINALIZED => read.finalized_features = Wire::read(&mut value)?,
                _ => {}
            }
            Ok(())
        })?;
        Ok(read)
    }

    fn write(&self, to: &mut Writer) {
        self.error_code.write(to);
        self.api_keys.write(to);
        if to.version >= 1 {
            self.throttle_time_ms.write(to);
        }
        let mut tags = Vec::new();
        if !self.supported_features.is_empty() {
            tags.push((SUPPORTED, to.apart(&self.supported_features)));
        }
        if self.finalized_features_epoch != -1 {
            tags.push((EPOCH, to.apart(&self.finalized_features_epoch)));
        }
        if !self.finalized_features.is_empty() {
            tags.push((FINALIZED, to.apart(&self.finalized_features)));
        }
        to.tags(&tags);
    }
}

#[cfg(test)]
impl crate::tests::Sample for ApiVersionsResponse {
    fn sample(from: &mut crate::tests::Draw) -> Self {
        let mut drawn = Self {
            error_code: crate::tests::Sample::sample(from),
            api_keys: crate::tests::Sample::sample(from),
            ..Self::default()
        };
        if from.version >= 1 {
            drawn.throttle_time_ms = crate::tests::Sample::sample(from);
        }
        if from.version >= 3 {
            drawn.supported_features = crate::tests::Sample::sample(from);
            drawn.finalized_features_epoch = crate::tests::Sample::sample(from);
            drawn.finalized_features = crate::tests::Sample::sample(from);
        }
        drawn
    }
}
