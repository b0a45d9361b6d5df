//! Requests that access control refuses.

use super::encoder::Encoder;
use ottla_broker::auth::Authorizer;
use std::fmt;

pub(super) fn encode(to: &mut Encoder<'_>, authorizer: &Authorizer) -> fmt::Result {
    let help = "Requests that no ACL allows, whether or not ACLs are enforced";
    to.counter(("access_refused", help, None), authorizer.denied())
}
