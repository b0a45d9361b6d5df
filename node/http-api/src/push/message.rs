//! Jobs as signed messages, following the Standard Webhooks specification.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use ottla_proto::v1;
use ring::{digest, hmac};
use serde_json::json;
use std::ops::RangeInclusive;
use std::time::{Duration, UNIX_EPOCH};

const SECRET_BYTES: RangeInclusive<usize> = 24..=64;

/// The last millisecond that RFC 3339 can express.
const MAX_TIMESTAMP_MS: i64 = 253_402_300_799_999;

pub(super) struct Message {
    /// The same for every delivery of a job.
    pub(super) id: String,
    pub(super) body: Bytes,
}

impl Message {
    pub(super) fn new(queue: &str, job: &v1::SharedJob) -> Self {
        let (offset, timestamp_ms) =
            job.record.as_ref().map_or((0, 0), |it| (it.offset, it.timestamp_ms));
        // The timestamp distinguishes the records of a re-created topic.
        let origin = json!([queue, job.topic, job.partition, offset, timestamp_ms]).to_string();
        let id = URL_SAFE_NO_PAD
            .encode(&digest::digest(&digest::SHA256, origin.as_bytes()).as_ref()[..18]);
        let sent = UNIX_EPOCH
            + Duration::from_millis(timestamp_ms.clamp(0, MAX_TIMESTAMP_MS).unsigned_abs());
        let mut data = crate::json::job(job);
        data["queue"] = queue.into();
        let timestamp = humantime::format_rfc3339_millis(sent).to_string();
        let body = json!({ "type": "ottla.job", "timestamp": timestamp, "data": data });
        Self { id: format!("msg_{id}"), body: body.to_string().into() }
    }
}

pub(super) struct Signer(Vec<hmac::Key>);

impl Signer {
    pub(super) fn new(secrets: &[String]) -> Result<Self, String> {
        if secrets.len() > 2 {
            return Err("expected at most two secrets".to_owned());
        }
        let key = |secret: &String| {
            let bytes = STANDARD_NO_PAD
                .decode(secret.strip_prefix("whsec_")?.trim_end_matches('='))
                .ok()?;
            SECRET_BYTES.contains(&bytes.len()).then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))
        };
        let keys = secrets.iter().map(key).collect::<Option<_>>();
        keys.map(Self)
            .ok_or_else(|| "a secret is `whsec_` followed by 24 to 64 bytes in base64".to_owned())
    }

    /// The value of `webhook-signature`: one signature for each secret.
    pub(super) fn sign(&self, message: &Message, unix_seconds: u64) -> String {
        let sign = |key| {
            let mut context = hmac::Context::with_key(key);
            context.update(format!("{}.{unix_seconds}.", message.id).as_bytes());
            context.update(&message.body);
            format!("v1,{}", STANDARD.encode(context.sign()))
        };
        self.0.iter().map(sign).collect::<Vec<_>>().join(" ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_survives_a_redelivery_and_any_timestamp() {
        let job = |offset, deliveries| {
            let record =
                Some(v1::ConsumedRecord { offset, timestamp_ms: i64::MAX, ..Default::default() });
            Message::new("mail", &v1::SharedJob { record, deliveries, ..Default::default() }).id
        };
        assert!(job(1, 1) == job(1, 2) && job(1, 1) != job(2, 1) && !job(1, 1).contains('.'));
    }

    #[test]
    fn weak_secrets_are_rejected() {
        let secret = |bytes| format!("whsec_{}", STANDARD.encode(vec![7; bytes]));
        assert!(Signer::new(&[secret(24), secret(64)]).is_ok());
        for secrets in [vec![secret(23)], vec![secret(32)[6..].to_owned()], vec![secret(32); 3]] {
            assert!(Signer::new(&secrets).is_err());
        }
    }
}
