//! Lets an application cause disasters itself, between two ticks.

use super::{Cluster, config, name};
use crate::damage::{Files, read_all, write_all};
use ottla_commitlog::vfs::{Vfs as _, create_dir_durably};
use ottla_metadata::Databases as _;
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::rc::Rc;

type Command = Box<dyn FnOnce(&mut Cluster)>;

#[derive(Clone, Default)]
pub(in crate::sim) struct Control(Rc<RefCell<Vec<Command>>>);

impl Control {
    pub(in crate::sim) async fn run<T: 'static>(
        &self,
        command: impl FnOnce(&mut Cluster) -> T + 'static,
    ) -> T {
        let (sender, result) = tokio::sync::oneshot::channel();
        self.0.borrow_mut().push(Box::new(|cluster| drop(sender.send(command(cluster)))));
        result.await.expect("the cluster outlives its clients")
    }
}

pub(in crate::sim) fn data_dir(node: u64) -> PathBuf {
    Path::new("/proc/self/cwd").join(name(node))
}

impl Cluster {
    pub(super) fn run_commands(&mut self) {
        self.control.0.take().into_iter().for_each(|command| command(self));
    }

    pub(in crate::sim) fn files(&self, node: u64) -> std::io::Result<Files> {
        read_all(&self.nodes[&node].disk.files, &data_dir(node))
    }

    /// Replaces all files of a node that is down.
    pub(in crate::sim) fn revert(&self, node: u64, image: &Files) -> anyhow::Result<()> {
        let (disk, root) = (&self.nodes[&node].disk, data_dir(node));
        disk.databases.remove(&root.join("metadata/image.sled"))?;
        disk.files.remove_dir_all(&root)?;
        create_dir_durably(&disk.files, &root.join("partitions"))?;
        Ok(write_all(&disk.files, image)?)
    }

    /// Gives a node that is down a newly formatted disk.
    pub(in crate::sim) fn reformat(&self, node: u64) -> anyhow::Result<()> {
        std::fs::remove_dir_all(data_dir(node))?;
        ottla_node::format(&config(node, self.voters, self.timeouts, &self.options)?)?;
        self.revert(node, &Files::new())
    }
}
