//! Reads every byte of a backup's files and compares it with the manifest.

use crate::batches::BatchReader;
use crate::error::Damage;
use crate::manifest::{FileEntry, PartitionEntry, TopicEntry, partition_dir};
use crate::progress::Progress;
use crate::records::{has_records, records_from};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Default)]
pub(crate) struct Checked {
    pub(crate) damages: Vec<Damage>,
    pub(crate) has_transactions: bool,
    /// By topic, the timestamp by which retention judges its oldest batch.
    pub(crate) oldest_ms: BTreeMap<String, i64>,
}

/// Returns the first damage in each partition. Blocks on the disk.
pub fn verify(dir: &Path, topics: &[TopicEntry], progress: &dyn Progress) -> Vec<Damage> {
    check(dir, topics, progress).damages
}

/// Checks the files of these topics. Blocks on the disk.
pub(crate) fn check(dir: &Path, topics: &[TopicEntry], progress: &dyn Progress) -> Checked {
    progress.start(Some(topics.iter().map(TopicEntry::bytes).sum()));
    let mut checked = Checked::default();
    for topic in topics {
        let mut oldest_ms = i64::MAX;
        for entry in &topic.partitions {
            let mut pass = Pass {
                dir: partition_dir(dir, topic.folder(), entry.partition),
                from: entry.from,
                records: 0,
                oldest_ms,
                has_transactions: false,
                next_offset: 0,
                progress,
            };
            if let Err(damage) = pass.run(entry) {
                checked.damages.push(damage);
            }
            checked.has_transactions |= pass.has_transactions;
            oldest_ms = pass.oldest_ms;
        }
        checked.oldest_ms.insert(topic.name.clone(), oldest_ms);
    }
    progress.end();
    checked
}

/// One partition, from its first file to its last.
struct Pass<'a> {
    dir: PathBuf,
    from: u64,
    records: u64,
    oldest_ms: i64,
    has_transactions: bool,
    /// Records at lower offsets would be out of order.
    next_offset: u64,
    progress: &'a dyn Progress,
}

impl Pass<'_> {
    fn run(&mut self, entry: &PartitionEntry) -> Result<(), Damage> {
        for file in &entry.files {
            self.file(file)?;
        }
        let damage = |reason| Damage { path: self.dir.clone(), position: 0, reason };
        if self.records != entry.records {
            let (found, stated) = (self.records, entry.records);
            return Err(damage(format!("{found} records, the manifest states {stated}")));
        }
        if self.next_offset > entry.until {
            let (found, stated) = (self.next_offset, entry.until);
            return Err(damage(format!("records up to {found}, the manifest states {stated}")));
        }
        Ok(())
    }

    fn file(&mut self, entry: &FileEntry) -> Result<(), Damage> {
        let mut reader = BatchReader::open(&self.dir, entry)?;
        while let Some((header, batch)) = reader.next()? {
            if has_records(&header) {
                if header.base_offset < self.next_offset {
                    let (found, after) = (header.base_offset, self.next_offset);
                    return Err(reader.damage(format!("offset {found} after {after}")));
                }
                self.next_offset = header.next_offset();
                self.has_transactions |= header.is_transactional();
            }
            let records = records_from(&header, &batch, self.from);
            let records = records.map_err(|reason| reader.damage(reason))?;
            if records > 0 && header.max_timestamp >= 0 {
                self.oldest_ms = self.oldest_ms.min(header.max_timestamp);
            }
            self.records += records;
            self.progress.add(batch.len() as u64);
        }
        reader.check_end(entry)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batches::tests::{batch, placeholder, written};
    use crate::manifest::Manifest;
    use crate::manifest::{file_name, tests::manifest};
    use std::fs;

    fn backup(dir: &Path) -> Manifest {
        let batches = [batch(4, &[0, 1, 2]), placeholder(7, 7), batch(8, &[0, 2])];
        let partition = PartitionEntry {
            partition: 0,
            from: 5,
            until: 11,
            records: 4,
            newest_timestamp_ms: Some(0),
            files: written(&partition_dir(dir, "orders", 0), &batches, 1),
        };
        manifest(vec![TopicEntry {
            was: None,
            name: "orders".to_owned(),
            topic_id: String::new(),
            replication_factor: 1,
            options: BTreeMap::new(),
            partitions: vec![partition],
        }])
    }

    fn checked(dir: &Path, manifest: &Manifest) -> Checked {
        check(dir, &manifest.topics, &crate::Silent)
    }

    #[test]
    fn a_backup_is_clean_only_if_it_matches_its_manifest() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut manifest = backup(dir.path());
        let good = checked(dir.path(), &manifest);
        assert_eq!(good.damages, []);
        manifest.topics[0].partitions[0].records = 5;
        let counted = checked(dir.path(), &manifest).damages;
        assert_eq!(counted[0].reason, "4 records, the manifest states 5");
        manifest.topics[0].partitions[0].records = 4;
        manifest.topics[0].partitions[0].until = 10;
        let beyond = checked(dir.path(), &manifest).damages;
        assert_eq!(beyond[0].reason, "records up to 11, the manifest states 10");
    }

    #[test]
    fn a_flipped_bit_is_named_and_so_are_files_in_a_wrong_order() {
        let dir = tempfile::tempdir().expect("a directory");
        let mut manifest = backup(dir.path());
        let path = partition_dir(dir.path(), "orders", 0).join(file_name(8));
        let good = fs::read(&path).expect("read");
        let mut flipped = good.clone();
        flipped[70] ^= 1;
        fs::write(&path, flipped).expect("written");
        let damages = checked(dir.path(), &manifest).damages;
        assert_eq!(damages.len(), 1);
        assert_eq!(damages[0].path, path);
        assert!(damages[0].reason.starts_with("CRC-32C is"), "{}", damages[0]);
        fs::write(&path, good).expect("written");
        manifest.topics[0].partitions[0].files.reverse();
        let damages = checked(dir.path(), &manifest).damages;
        assert_eq!(damages[0].reason, "offset 4 after 11");
    }
}
