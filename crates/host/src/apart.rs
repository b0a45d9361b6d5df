//! A thread of its own for tasks that must not wait behind a node's other tasks.

use tokio::runtime::{Builder, Handle, Runtime, RuntimeFlavor};

/// Runs tasks on a runtime with one thread. The operating system gives a thread that mostly
/// sleeps its turn at once, while a task of a busy runtime waits until all before it had theirs.
///
/// Created on a single-threaded runtime, as in the simulation, it runs them there: the
/// simulation decides on the order of all tasks.
#[derive(Debug)]
pub struct Apart(Option<Runtime>);

impl Apart {
    /// # Errors
    ///
    /// The operating system gives no further thread.
    pub fn new(name: &str) -> std::io::Result<Self> {
        if Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread {
            return Ok(Self(None));
        }
        Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name(name)
            .enable_all()
            .build()
            .map(|runtime| Self(Some(runtime)))
    }

    /// Runs `work` there. What it spawns stays there.
    ///
    /// # Errors
    ///
    /// It panicked.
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

impl Drop for Apart {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // A task may drop this, and must not wait for threads.
            runtime.shutdown_background();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread;

    async fn name_of_the_thread(apart: &Apart) -> Option<String> {
        let inner = async { thread::current().name().map(str::to_owned) };
        let spawned = async { tokio::spawn(inner).await.expect("it ran") };
        apart.run(spawned).await.expect("it ran")
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn tasks_have_a_thread_of_their_own() {
        let apart = Apart::new("apart").expect("a thread");
        assert_eq!(name_of_the_thread(&apart).await.as_deref(), Some("apart"));
        apart.run(async { panic!("on purpose") }).await.map(drop).expect_err("it panicked");
    }

    #[tokio::test]
    async fn a_simulation_keeps_its_only_thread() {
        let here = thread::current().name().map(str::to_owned);
        let apart = Apart::new("apart").expect("no thread is needed");
        assert_eq!(name_of_the_thread(&apart).await, here);
    }
}
