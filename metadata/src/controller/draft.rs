//! The records of a decision, and the image that they produce so far. Each record is replayed
//! at once, so that the next decision builds on it.

use crate::image::Image;
use crate::records::MetadataRecord;

/// An image with the records that were added to it.
pub(super) struct Draft {
    image: Image,
    records: Vec<MetadataRecord>,
}

/// A state of a draft, to compare with or to return to.
pub(super) struct Mark {
    image: Image,
    records: usize,
}

impl Mark {
    pub(super) fn image(&self) -> &Image {
        &self.image
    }
}

impl Draft {
    pub(super) fn on(image: &Image) -> Self {
        Self { image: image.clone(), records: Vec::new() }
    }

    /// The image with all records so far.
    pub(super) fn image(&self) -> &Image {
        &self.image
    }

    /// Adds a record and replays it.
    pub(super) fn push(&mut self, record: impl Into<MetadataRecord>) {
        let record = record.into();
        self.image
            .replay(&record)
            .expect("a decision's own record fits the image it was decided on");
        self.records.push(record);
    }

    pub(super) fn extend(&mut self, records: impl IntoIterator<Item = impl Into<MetadataRecord>>) {
        records.into_iter().for_each(|record| self.push(record));
    }

    pub(super) fn mark(&self) -> Mark {
        Mark { image: self.image.clone(), records: self.records.len() }
    }

    pub(super) fn records_since(&self, mark: &Mark) -> &[MetadataRecord] {
        &self.records[mark.records..]
    }

    /// Reverts the draft to `mark`.
    pub(super) fn restore(&mut self, mark: &Mark) {
        self.image.clone_from(&mark.image);
        self.records.truncate(mark.records);
    }

    pub(super) fn finish(self) -> (Vec<MetadataRecord>, Image) {
        (self.records, self.image)
    }
}
