//! An object store in memory that fails on request, for tests and the simulation.

use super::{Listing, Response, Store};
use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Faults {
    /// Of every request.
    pub delay: Duration,
    /// Every nth request is rejected. 0: none.
    pub reject_every: u64,
    /// Every nth request is executed, but its response is lost. 0: none.
    pub lose_every: u64,
}

#[derive(Default)]
pub struct MemoryStore {
    objects: Mutex<BTreeMap<String, Bytes>>,
    faults: Mutex<Faults>,
    requests: AtomicU64,
    record_reads: AtomicU64,
}

impl MemoryStore {
    pub fn set_faults(&self, faults: Faults) {
        *self.faults.lock() = faults;
    }

    /// The contents, to inspect or to damage.
    pub fn objects(&self) -> MutexGuard<'_, BTreeMap<String, Bytes>> {
        self.objects.lock()
    }

    /// The number of reads from objects of records.
    pub fn record_reads(&self) -> u64 {
        self.record_reads.load(Relaxed)
    }

    fn request<'a, T: Send>(
        &'a self,
        execute: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T + Send + 'a,
    ) -> Response<'a, T> {
        async move {
            let (faults, number) = (*self.faults.lock(), self.requests.fetch_add(1, Relaxed) + 1);
            tokio::time::sleep(faults.delay).await;
            if number.is_multiple_of(faults.reject_every) {
                return Err("503 SlowDown".to_owned());
            }
            let result = execute(&mut self.objects.lock());
            match number.is_multiple_of(faults.lose_every) {
                true => Err("the connection was reset".to_owned()),
                false => Ok(result),
            }
        }
        .boxed()
    }
}

impl Store for MemoryStore {
    fn put<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> Response<'a, ()> {
        self.request(move |objects| drop(objects.insert(name.to_owned(), parts.concat().into())))
    }

    fn create<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> Response<'a, ()> {
        self.request(move |objects| {
            objects.entry(name.to_owned()).or_insert_with(|| parts.concat().into());
        })
    }

    fn get<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
        sizes: Vec<usize>,
    ) -> Response<'a, Option<Vec<Bytes>>> {
        self.request(move |objects| {
            self.record_reads.fetch_add(name.ends_with(".records").into(), Relaxed);
            let object = objects.get(name)?;
            let within = |position: u64| (position as usize).min(object.len());
            let bytes =
                range.map_or(object.clone(), |it| object.slice(within(it.start)..within(it.end)));
            Some(super::parts::split(bytes, sizes))
        })
    }

    fn list<'a>(&'a self, dir: &'a str) -> Response<'a, Listing> {
        self.request(move |objects| {
            let prefix = if dir.is_empty() { String::new() } else { format!("{dir}/") };
            let mut listing = Listing::default();
            let names = objects.range(prefix.clone()..).map(|(name, _)| name);
            for rest in names.map_while(|name| name.strip_prefix(&prefix)) {
                match rest.split_once('/') {
                    Some((inner, _)) => listing.dirs.push(format!("{prefix}{inner}")),
                    None => listing.objects.push(format!("{prefix}{rest}")),
                }
            }
            listing.dirs.dedup();
            listing
        })
    }

    fn delete(&self, names: Vec<String>) -> Response<'_, ()> {
        self.request(move |objects| names.iter().for_each(|name| drop(objects.remove(name))))
    }
}
