//! Quotas of clients.

use crate::{Double, ErrorCode};

structures! {
    DescribeClientQuotasRequest {
        components: Vec<QuotaFilter>,
        /// Whether an entity may have no other types than those that are filtered by.
        strict: bool,
    }
    QuotaFilter {
        /// `user`, `client-id` or `ip`.
        entity_type: String,
        /// 0: this name, 1: the default, 2: any name.
        match_type: i8,
        name: Option<String>,
    }
    DescribeClientQuotasResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        /// Null after an error.
        entries: Option<Vec<QuotaEntry>>,
    }
    QuotaEntry {
        entity: Vec<QuotaEntity>,
        values: Vec<QuotaValue>,
    }
    QuotaEntity {
        entity_type: String,
        /// Null: the default.
        name: Option<String>,
    }
    QuotaValue {
        key: String,
        value: Double,
    }

    AlterClientQuotasRequest {
        entries: Vec<AlteredQuotas>,
        validate_only: bool,
    }
    AlteredQuotas {
        entity: Vec<QuotaEntity>,
        ops: Vec<QuotaOperation>,
    }
    QuotaOperation {
        key: String,
        value: Double,
        remove: bool,
    }
    AlterClientQuotasResponse {
        throttle_time_ms: i32,
        entries: Vec<AlteredQuotasOutcome>,
    }
    AlteredQuotasOutcome {
        error_code: ErrorCode,
        error_message: Option<String>,
        entity: Vec<QuotaEntity>,
    }
}
