//! A node that stays fenced asks the others whether it was removed from the cluster. If it was
//! down at the time, it cannot learn that from the log, because it gets no more entries.
//!
//! Not its job: what follows for the node.

use crate::context::Context;
use crate::context::eviction::Evicted;
use crate::membership::introduction;
use std::sync::Arc;
use std::time::Duration;

/// Pause before each check. Much longer than an election, because a fenced node usually just
/// waits for a new leader.
const PAUSE: Duration = Duration::from_secs(2);

/// Checks whenever this node is fenced, until it is found removed or shuts down.
pub(crate) async fn run(context: Arc<Context>) {
    loop {
        tokio::select! {
            () = context.stop.cancelled() => return,
            () = tokio::time::sleep(PAUSE) => {}
        }
        if !context.broker.borrow().fenced {
            continue;
        }
        if let Some(evicted) = ask(&context).await {
            context.evict(evicted);
            return;
        }
    }
}

async fn ask(context: &Context) -> Option<Evicted> {
    let others = context.addresses.others(context.options.node_id);
    introduction::ask_all(context, &others, true).await.iter().find_map(introduction::verdict)
}
