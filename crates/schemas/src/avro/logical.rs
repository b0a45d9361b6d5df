//! Logical types. The specification requires that an invalid one is ignored.

use super::model::{Kind, Type};

pub(super) const DURATION_PARTS: [&str; 3] = ["months", "days", "millis"];

#[derive(Clone, Copy)]
pub(super) enum LogicalType {
    Decimal {
        precision: u32,
        scale: u32,
    },
    BigDecimal,
    Uuid,
    Duration,
    /// A date, time or timestamp.
    Temporal,
}

impl LogicalType {
    pub(super) fn of(Type { kind, properties, .. }: &Type) -> Option<Self> {
        match (properties.get("logicalType")?.as_str()?, kind) {
            ("decimal", Kind::Bytes | Kind::Fixed(_)) => {
                let precision = properties.get("precision")?.number()?;
                let scale = properties.get("scale").map_or(Some(0), |it| it.number())?;
                (precision > 0 && scale <= precision).then_some(Self::Decimal { precision, scale })
            }
            ("big-decimal", Kind::Bytes) => Some(Self::BigDecimal),
            ("uuid", Kind::String | Kind::Bytes | Kind::Fixed(16)) => Some(Self::Uuid),
            ("duration", Kind::Fixed(12)) => Some(Self::Duration),
            ("date" | "time-millis", Kind::Int) | ("time-micros", Kind::Long) => {
                Some(Self::Temporal)
            }
            (name, Kind::Long) => {
                let unit =
                    name.strip_prefix("local-").unwrap_or(name).strip_prefix("timestamp-")?;
                matches!(unit, "millis" | "micros" | "nanos").then_some(Self::Temporal)
            }
            _ => None,
        }
    }

    /// False for the combinations that some libraries write although the specification lacks them.
    pub(super) fn is_standard(self, kind: &Kind) -> bool {
        match (self, kind) {
            (Self::Uuid, Kind::Bytes) => false,
            (Self::Decimal { precision, .. }, &Kind::Fixed(size)) => {
                f64::from(precision) <= std::f64::consts::LOG10_2 * (8.0 * size as f64 - 1.0)
            }
            _ => true,
        }
    }
}

/// Confluent's serializers write a payload of this type without its length.
pub(super) fn is_plain_bytes(root: &Type) -> bool {
    matches!(root.kind, Kind::Bytes) && LogicalType::of(root).is_none()
}
