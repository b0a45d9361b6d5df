//! Quotas of client ids and users, and their textual form in an option.
//!
//! Not its job: measuring requests and throttling clients.

use super::values::OptionValue;
use serde::Deserialize;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

/// The kinds of quotas, with Kafka's names where Kafka has the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Quota {
    /// Bytes written per second.
    ProducerBytes,
    /// Bytes read per second.
    ConsumerBytes,
    /// Requests per second that write, or that read once.
    Requests,
}

impl Quota {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 3] = [Self::ProducerBytes, Self::ConsumerBytes, Self::Requests];

    /// The textual form.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::ProducerBytes => "producer_byte_rate",
            Self::ConsumerBytes => "consumer_byte_rate",
            Self::Requests => "request_rate",
        }
    }

    /// The lowest valid rate. With less, the largest batch would take hours.
    #[must_use]
    pub fn least(self) -> u64 {
        match self {
            Self::ProducerBytes | Self::ConsumerBytes => 1024,
            Self::Requests => 1,
        }
    }
}

/// Quotas of client ids, as in `*:producer_byte_rate=1048576,batch:request_rate=50`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct ClientQuotas(BTreeMap<String, BTreeMap<Quota, u64>>);

impl ClientQuotas {
    /// Applies to every client id without such a quota of its own.
    pub const OTHERS: &str = "*";

    /// What the name of a user begins with here, as in `user:alice`.
    pub const USER: &str = "user:";

    /// Joins a user and a client id, as in `user:alice/client:batch`. Either may be `*`.
    pub const CLIENT: &str = "/client:";
    /// Applies to each user without a quota of its own.
    const OTHER_USERS: &str = "user:*";
    /// A comma within a name, such as a certificate's subject.
    const ESCAPED_COMMA: &str = "%2C";

    /// Description of valid quotas.
    pub const EXPECTED: &str = "ID:QUOTA=NUMBER[,…], each once: a client id, user:NAME, user:NAME/client:ID, or * for all others; \
                                producer_byte_rate or consumer_byte_rate (from 1024) or \
                                request_rate; 0 for no limit";

    /// Longest text, in bytes: enough for hundreds of client ids.
    pub const MAX_BYTES: usize = 16 * 1024;

    /// Whether no quota is set.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The account that a request is charged to, by Kafka's order of precedence. A client id that looks
    /// like a user does not get that user's account.
    #[must_use]
    pub fn payer<'a>(&self, user: Option<&'a str>, id: &'a str) -> Cow<'a, str> {
        let id = if id.starts_with(Self::USER) { Self::OTHERS } else { id };
        let Some(user) = user else { return id.into() };
        match Self::user_entries(user, Some(id)).find(|entry| self.names(entry)) {
            Some(entry) if entry.contains(Self::CLIENT) => [user, Self::CLIENT, id].concat().into(),
            Some(_) => user.into(),
            None => id.into(),
        }
    }

    /// Whether there is a quota for the default user, or for a user's client id.
    pub(crate) fn has_user_patterns(&self) -> bool {
        self.0.keys().any(|id| {
            id == Self::OTHER_USERS || (id.starts_with(Self::USER) && id.contains(Self::CLIENT))
        })
    }

    /// The entries that can apply to a user, the most specific first.
    fn user_entries<'a>(user: &'a str, id: Option<&'a str>) -> impl Iterator<Item = Cow<'a, str>> {
        [user, Self::OTHER_USERS].into_iter().flat_map(move |user| {
            let ids = id.into_iter().flat_map(|id| [id, Self::OTHERS]);
            ids.map(move |id| [user, Self::CLIENT, id].concat().into()).chain([user.into()])
        })
    }

    /// Whether this client id has a quota of its own.
    #[must_use]
    pub fn names(&self, id: &str) -> bool {
        self.0.contains_key(id)
    }

    /// The rate per second of an account. 0 means no limit.
    #[must_use]
    pub fn rate(&self, id: &str, quota: Quota) -> u64 {
        let of = |id: &str| self.0.get(id)?.get(&quota).copied();
        let own = match id.split_once(Self::CLIENT) {
            _ if !id.starts_with(Self::USER) => of(id),
            Some((user, id)) => Self::user_entries(user, Some(id)).find_map(|it| of(&it)),
            None => Self::user_entries(id, None).find_map(|it| of(&it)),
        };
        own.or_else(|| of(Self::OTHERS)).unwrap_or(0)
    }

    /// Every quota that is set, with its client id; 0: no limit.
    pub fn iter(&self) -> impl Iterator<Item = (&str, Quota, u64)> {
        self.0.iter().flat_map(|(id, quotas)| {
            quotas.iter().map(|(quota, number)| (id.as_str(), *quota, *number))
        })
    }

    /// Sets a quota of a client id, or has it none of its own. Bounds are checked where the text
    /// is parsed.
    pub fn set(&mut self, id: &str, quota: Quota, number: Option<u64>) {
        let quotas = self.0.entry(id.to_owned()).or_default();
        match number {
            Some(number) => drop(quotas.insert(quota, number)),
            None => drop(quotas.remove(&quota)),
        }
        self.0.retain(|_, quotas| !quotas.is_empty());
    }

    /// Parses one part of the text and adds it.
    fn add(&mut self, part: &str) -> Option<()> {
        let (name, number) = part.rsplit_once('=')?;
        let (id, quota) = name.rsplit_once(':')?;
        let quota = Quota::ALL.into_iter().find(|known| known.as_str() == quota)?;
        let number = match quota {
            Quota::ProducerBytes | Quota::ConsumerBytes => ottla_input::bytes(number)?,
            Quota::Requests => number.parse().ok()?,
        };
        // The characters that a request header can contain.
        let is_id = !id.is_empty() && id.bytes().all(|byte| matches!(byte, b' '..=b'~'));
        let fits = is_id && (number == 0 || number >= quota.least());
        let before =
            self.0.entry(id.replace(Self::ESCAPED_COMMA, ",")).or_default().insert(quota, number);
        (fits && before.is_none()).then_some(())
    }
}

impl fmt::Display for ClientQuotas {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut between = "";
        for (id, quotas) in &self.0 {
            let id = id.replace(',', Self::ESCAPED_COMMA);
            for (quota, number) in quotas {
                write!(f, "{between}{id}:{}={number}", quota.as_str())?;
                between = ",";
            }
        }
        Ok(())
    }
}

impl OptionValue for ClientQuotas {
    fn parse(text: &str) -> Result<Self, &'static str> {
        let mut quotas = Self::default();
        let parts = text.split(',').filter(|_| !text.is_empty());
        for part in parts {
            quotas.add(part).ok_or(Self::EXPECTED)?;
        }
        if text.len() <= Self::MAX_BYTES { Ok(quotas) } else { Err(Self::EXPECTED) }
    }
}

impl TryFrom<String> for ClientQuotas {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text).map_err(|expected| format!("`{text}` is not {expected}"))
    }
}
