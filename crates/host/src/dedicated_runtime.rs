//! A dedicated thread for tasks that must not queue behind a node's other tasks.

use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};

/// A runtime with its own threads. The operating system schedules a mostly idle thread
/// immediately, whereas a task on a busy runtime waits for all tasks queued before it.
///
/// When created on a single-threaded runtime, as in the simulation, it runs tasks on that
/// runtime instead, so that the simulation controls their order.
#[derive(Debug)]
pub struct DedicatedRuntime(Option<Runtime>);

impl DedicatedRuntime {
    /// Starts threads called `name`.
    ///
    /// # Errors
    ///
    /// The thread cannot be spawned.
    pub fn new(name: &str, threads: usize) -> std::io::Result<Self> {
        if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
            return Ok(Self(None));
        }
        Builder::new_multi_thread()
            .worker_threads(threads)
            .thread_name(name)
            .enable_all()
            .build()
            .map(|runtime| Self(Some(runtime)))
    }

    /// Runs `work`, and any tasks that it spawns, on this runtime.
    ///
    /// # Errors
    ///
    /// `work` panicked.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, tokio::task::JoinError> {
        match &self.0 {
            Some(runtime) => runtime.spawn(work).await,
            None => Ok(work.await),
        }
    }
}

impl Drop for DedicatedRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // This may be dropped inside a task, which must not block.
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    async fn name_of_the_thread(dedicated: &DedicatedRuntime) -> Option<String> {
        let inner = async { thread::current().name().map(str::to_owned) };
        let spawned = async { tokio::spawn(inner).await.expect("it ran") };
        dedicated.run(spawned).await.expect("it ran")
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn tasks_have_a_thread_of_their_own() {
        let dedicated = DedicatedRuntime::new("dedicated", 1).expect("a thread");
        assert_eq!(name_of_the_thread(&dedicated).await.as_deref(), Some("dedicated"));
        dedicated.run(async { panic!("on purpose") }).await.map(drop).expect_err("it panicked");
    }

    #[tokio::test]
    async fn a_simulation_keeps_its_only_thread() {
        let here = thread::current().name().map(str::to_owned);
        let dedicated = DedicatedRuntime::new("dedicated", 1).expect("no thread is needed");
        assert_eq!(name_of_the_thread(&dedicated).await, here);
    }
}
