//! S3-compatible servers and local directories, through the `object_store` crate.

use super::credentials::FileCredentials;
use super::parts::{PartsBuilder, split};
use super::settings::{InvalidOption, StoreOptions};
use super::{Listing, Response, Store};
use bytes::Bytes;
use futures::{FutureExt as _, StreamExt as _, stream};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::prefix::PrefixStore;
use object_store::{
    Error, GetOptions, GetResultPayload, ObjectStore, ObjectStoreExt as _, PutMode, PutPayload,
};
use ottla_host::DedicatedRuntime;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::timeout;

/// For requests that transfer little.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A download may take any time, as long as bytes arrive.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(10);

/// The name of the store in an error that reports that timeout.
const SILENT: &str = "timeout";

/// Opens a store without contacting it. Blocks.
///
/// # Errors
/// The name of the invalid option, and what is wrong with it.
pub fn open_store(options: &StoreOptions<'_>) -> Result<Arc<dyn Store>, InvalidOption> {
    let invalid = |message: String| ("remote_storage_url", message);
    let mut credentials = None;
    let [store, transfers]: [Arc<dyn ObjectStore>; 2] = match options.url.split_once("://") {
        Some(("file", dir)) if dir.starts_with('/') => {
            let failed = |error: &dyn std::fmt::Display| invalid(format!("{dir}: {error}"));
            std::fs::create_dir_all(dir).map_err(|error| failed(&error))?;
            let store = LocalFileSystem::new_with_prefix(dir).map_err(|error| failed(&error))?;
            let store = Arc::new(store.with_fsync(true));
            [store.clone(), store]
        }
        Some(("s3", rest)) if !rest.is_empty() && !rest.starts_with('/') && !rest.contains('@') => {
            let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
            let prefix = Path::parse(prefix).map_err(|error| invalid(error.to_string()))?;
            let variables = std::env::vars_os()
                .filter_map(|(name, it)| name.into_string().ok().zip(it.into_string().ok()));
            let (builder, client, file) = options.builder(bucket, variables)?;
            credentials = file;
            let build = |client| match builder.clone().with_client_options(client).build() {
                Ok(s3) => Ok(Arc::new(PrefixStore::new(s3, prefix.clone()))),
                Err(error) => Err(invalid(error.to_string())),
            };
            [
                build(client.clone().with_timeout(REQUEST_TIMEOUT))?,
                build(client.with_timeout_disabled())?,
            ]
        }
        _ => return Err(invalid("expected s3://BUCKET/PREFIX or file:///PATH".to_owned())),
    };
    let thread = DedicatedRuntime::new("bucket", ottla_host::cpus().div_ceil(4))
        .map_err(|error| invalid(error.to_string()))?;
    Ok(Arc::new(Adapter { store, transfers, credentials, thread }))
}

struct Adapter {
    store: Arc<dyn ObjectStore>,
    /// The same store, without a timeout.
    transfers: Arc<dyn ObjectStore>,
    credentials: Option<Arc<FileCredentials>>,
    /// TLS and hashing for megabytes at a time would delay the writes of clients.
    thread: DedicatedRuntime,
}

/// The code and message in the XML of an error response, which `object_store` quotes as a whole.
fn s3_reason(text: &str) -> Option<String> {
    let element = |tag| Some(text.split_once(tag)?.1.split_once("</")?.0);
    Some(format!("{}: {}", element("<Code>")?, element("<Message>")?))
}

/// Whether the store itself says that an object does not exist. A wrong bucket name, or a gateway
/// without a backend, also results in a 404.
fn is_absent(error: &Error) -> bool {
    let Error::NotFound { source, .. } = error else { return false };
    source.is::<std::io::Error>() || source.to_string().contains("<Code>NoSuchKey</Code>")
}

/// Also confirms a 403 by a listing. Ceph returns it for a missing object if listing is limited to a prefix.
async fn is_missing(store: &dyn ObjectStore, path: &Path, error: &Error) -> bool {
    if !matches!(error, Error::PermissionDenied { .. }) {
        return is_absent(error);
    }
    let dir = Path::from(path.as_ref().rsplit_once('/').unwrap_or_default().0);
    store
        .list_with_delimiter(Some(&dir))
        .await
        .is_ok_and(|found| found.objects.iter().all(|it| it.location != *path))
}

fn describe(error: &Error) -> String {
    let mut text = error.to_string();
    if text.contains("redirect without LOCATION") {
        return "the bucket is in another region: set remote_storage_region".to_owned();
    }
    if let Some(reason) = s3_reason(&text) {
        return match error {
            Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
                format!("access is denied: check the credentials and their permissions ({reason})")
            }
            _ if reason.contains("Object Lock") => {
                format!("set remote_storage_checksums ({reason})")
            }
            _ => reason,
        };
    }
    // The innermost cause says why a connection failed.
    let causes = std::iter::successors(std::error::Error::source(error), |it| it.source());
    if let Some(cause) = causes.last().map(ToString::to_string).filter(|it| !text.contains(it)) {
        text = format!("{text}: {cause}");
    }
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

async fn unless_silent<T>(step: impl Future<Output = T>) -> Result<T, Error> {
    let message = || format!("the store has not responded within {SILENCE_TIMEOUT:?}");
    let silent = |_| Error::Generic { store: SILENT, source: message().into() };
    timeout(SILENCE_TIMEOUT, step).await.map_err(silent)
}

async fn download(
    store: &dyn ObjectStore,
    path: &Path,
    options: GetOptions,
    sizes: Vec<usize>,
) -> Result<Vec<Bytes>, Error> {
    let found = unless_silent(store.get_opts(path, options)).await??;
    let GetResultPayload::Stream(mut body) = found.payload else {
        return Ok(split(found.bytes().await?, sizes));
    };
    let length = found.range.end.saturating_sub(found.range.start);
    let mut parts = PartsBuilder::new(sizes, length);
    while let Some(chunk) = unless_silent(body.next()).await? {
        parts.push(&chunk?);
    }
    Ok(parts.finish())
}

impl Adapter {
    /// Dropping the response cancels the request, which would otherwise still occupy the link.
    fn request<T: Send + 'static, F: Future<Output = Result<T, Error>> + Send + 'static>(
        &self,
        request: impl FnOnce(Arc<dyn ObjectStore>) -> F,
    ) -> Response<'_, T> {
        let (request, (waiting, dropped)) =
            (request(Arc::clone(&self.store)), oneshot::channel::<()>());
        let response = self.thread.run(async {
            tokio::select! {
                result = request => result.map_err(|it| describe(&it)),
                _ = dropped => Err("cancelled".to_owned()),
            }
        });
        async move {
            let _waiting = waiting;
            response.await.map_err(|lost| lost.to_string())?
        }
        .boxed()
    }
}

impl Store for Adapter {
    fn put<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> Response<'a, ()> {
        let (path, store) = (Path::from(name), Arc::clone(&self.transfers));
        self.request(
            |_| async move { store.put(&path, parts.into_iter().collect()).await.map(drop) },
        )
    }

    fn create<'a>(&'a self, name: &'a str, parts: Vec<Bytes>) -> Response<'a, ()> {
        let (path, payload) = (Path::from(name), PutPayload::from_iter(parts));
        self.request(move |store| async move {
            match store.put_opts(&path, payload.clone(), PutMode::Create.into()).await {
                Ok(_) | Err(Error::AlreadyExists { .. }) => Ok(()),
                // Stores without conditional writes reject them in different ways.
                Err(_) => match store.get(&path).await {
                    Err(error) if is_missing(&*store, &path, &error).await => {
                        store.put(&path, payload).await.map(drop)
                    }
                    found => found.map(drop),
                },
            }
        })
    }

    fn get<'a>(
        &'a self,
        name: &'a str,
        range: Option<Range<u64>>,
        sizes: Vec<usize>,
    ) -> Response<'a, Option<Vec<Bytes>>> {
        let (path, start) = (Path::from(name), range.as_ref().map(|range| range.start));
        let options = GetOptions { range: range.map(Into::into), ..GetOptions::default() };
        let store = Arc::clone(&self.transfers);
        self.request(|with_timeout| async move {
            let error = match download(&*store, &path, options, sizes.clone()).await {
                Err(error @ Error::Generic { store: SILENT, .. }) => return Err(error),
                Ok(bytes) => return Ok(Some(bytes)),
                Err(error) if is_missing(&*with_timeout, &path, &error).await => return Ok(None),
                Err(error) => error,
            };
            // A range after the end of a truncated object fails like an outage.
            match start {
                Some(start)
                    if unless_silent(store.head(&path)).await?.is_ok_and(|it| it.size <= start) =>
                {
                    Ok(Some(split(Bytes::new(), sizes)))
                }
                _ => Err(error),
            }
        })
    }

    fn list<'a>(&'a self, dir: &'a str) -> Response<'a, Listing> {
        let dir = Path::from(dir);
        self.request(move |store| async move {
            let found = store.list_with_delimiter(Some(&dir)).await?;
            let mut listing = Listing {
                objects: found.objects.into_iter().map(|it| it.location.into()).collect(),
                dirs: found.common_prefixes.into_iter().map(Into::into).collect(),
            };
            listing.objects.sort_unstable();
            listing.dirs.sort_unstable();
            Ok(listing)
        })
    }

    fn reload_credentials(&self) -> Response<'_, ()> {
        let file = self.credentials.clone();
        ottla_host::blocking(move || file.map_or(Ok(()), |it| it.reload()))
            .map(|it| it.map_err(|lost| lost.to_string())?)
            .boxed()
    }

    fn delete(&self, names: Vec<String>) -> Response<'_, ()> {
        self.request(move |store| async move {
            let paths = stream::iter(names).map(|name| Ok(Path::from(name))).boxed();
            let mut results = store.delete_stream(paths);
            while let Some(result) = results.next().await {
                match result {
                    Err(error) if !is_absent(&error) => return Err(error),
                    _ => {}
                }
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemoryStore;
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::thread::JoinHandle;

    fn open(
        url: &str,
        credentials: Option<&str>,
    ) -> Result<Arc<dyn Store>, (&'static str, String)> {
        let endpoint = Some("http://127.0.0.1:1");
        open_store(&StoreOptions { url, endpoint, credentials, ..Default::default() })
    }

    #[tokio::test]
    async fn a_directory_behaves_like_the_simulated_store() {
        let dir = tempfile::tempdir().unwrap();
        let local = open(&format!("file://{}/new", dir.path().display()), None).unwrap();
        for store in [local, Arc::new(MemoryStore::default())] {
            for name in ["a/2", "a/1", "a/b/1", "a/b/2", "ab/1"] {
                store.put(name, vec!["012".into(), "345".into()]).await.unwrap();
            }
            for name in ["a/1", "new"] {
                store.create(name, vec!["other".into()]).await.unwrap();
            }
            let root = store.list("").await.unwrap();
            assert_eq!([root.objects, root.dirs].concat(), ["new", "a", "ab"]);
            let listing = store.list("a").await.unwrap();
            assert_eq!(listing.objects, ["a/1", "a/2"]);
            assert_eq!(listing.dirs, ["a/b"]);
            for (range, expected) in [(None, "012345"), (Some(2..9), "2345"), (Some(7..9), "")] {
                let parts = store.get("a/1", range, vec![3]).await.unwrap().unwrap();
                assert_eq!(parts, <[_; 2]>::from(expected.split_at(expected.len().min(3))));
            }
            store.delete(vec!["a/1".into(), "a/9".into()]).await.unwrap();
            assert_eq!(store.get("a/1", None, Vec::new()).await.unwrap(), None);
            assert!(store.list("none").await.unwrap().objects.is_empty());
        }
    }

    const NO_SUCH_KEY: &str = "<Error><Code>NoSuchKey</Code></Error>";

    /// A store whose server sends these responses, and then returns the requests' headers.
    fn scripted(responses: Vec<(u16, &'static str)>) -> (Arc<dyn Store>, JoinHandle<Vec<String>>) {
        let keys = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&keys, "id:secret").unwrap();
        scripted_with(keys.path(), responses)
    }

    fn scripted_with(
        keys: &std::path::Path,
        responses: Vec<(u16, &'static str)>,
    ) -> (Arc<dyn Store>, JoinHandle<Vec<String>>) {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let respond = move |(status, body): (u16, &str)| {
            let (mut stream, length) = (listener.accept().unwrap().0, body.len());
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let request: String = lines.take_while(|line| !line.is_empty()).collect();
            let headers = format!("content-length: {length}\r\netag: 1\r\nconnection: close");
            write!(stream, "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}").unwrap();
            request
        };
        let (endpoint, credentials) = (Some(&*endpoint), keys.to_str());
        let options = StoreOptions { url: "s3://b/p", endpoint, credentials, ..Default::default() };
        let server = std::thread::spawn(|| responses.into_iter().map(respond).collect());
        (open_store(&options).unwrap(), server)
    }

    #[tokio::test]
    async fn only_no_such_key_means_that_an_object_is_absent() {
        let bodies = [NO_SUCH_KEY, "404 page not found", "", "<Code>NoSuchBucket</Code>"];
        let (store, _) = scripted(bodies.map(|body| (404, body)).into());
        assert_eq!(store.get("owner", None, Vec::new()).await, Ok(None));
        for body in &bodies[1..] {
            store.get("owner", None, Vec::new()).await.expect_err(body);
        }
    }

    #[tokio::test]
    async fn creation_is_conditional_where_the_store_supports_it() {
        let (store, server) = scripted(vec![(412, ""), (400, ""), (404, NO_SUCH_KEY), (200, "")]);
        for _ in 0..2 {
            store.create("owner", Vec::new()).await.unwrap();
        }
        let requests = server.join().unwrap();
        let kinds = requests.iter().map(|it| (&it[..3], it.contains("if-none-match: *")));
        assert!(kinds.eq([("PUT", true), ("PUT", true), ("GET", false), ("PUT", false)]));
    }

    #[tokio::test]
    async fn a_folder_marker_is_listed_with_the_name_of_its_directory() {
        let body = "<ListBucketResult><Contents><Key>p/</Key><Size>0</Size>\
            <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>";
        let (store, server) = scripted(vec![(200, body)]);
        assert_eq!(store.list("").await.unwrap().objects, [""]);
        assert!(server.join().unwrap()[0].contains("prefix=p%2F"));
    }

    #[tokio::test]
    async fn a_denial_means_absence_only_if_a_listing_confirms_it() {
        let listed = "<ListBucketResult><Contents><Key>p/a/b</Key><Size>1</Size>\
                      <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>";
        for (name, listing, is_absent) in
            [("a/c", (200, listed), true), ("a/b", (200, listed), false), ("a/c", (403, ""), false)]
        {
            let (store, _) = scripted(vec![(403, ""), listing]);
            assert_eq!(store.get(name, None, Vec::new()).await.ok(), is_absent.then_some(None));
        }
    }

    #[tokio::test]
    async fn rotated_credentials_take_effect_unless_they_are_invalid() {
        let dir = tempfile::tempdir().unwrap();
        let write = |id: &str| {
            for (name, text) in [
                ("file", &*format!("{id}:s")),
                ("AWS_ACCESS_KEY_ID", id),
                ("AWS_SECRET_ACCESS_KEY", "s"),
            ] {
                std::fs::write(dir.path().join(name), text).unwrap();
            }
        };
        for keys in [dir.path(), &dir.path().join("file")] {
            write("old");
            let (store, server) = scripted_with(keys, vec![(404, NO_SUCH_KEY); 3]);
            for id in ["new", "", "\0\0"] {
                write(id);
                assert_eq!(store.reload_credentials().await.is_ok(), id == "new");
                store.get("owner", None, Vec::new()).await.unwrap();
            }
            assert!(server.join().unwrap().iter().all(|it| it.contains("Credential=new/")));
        }
    }

    #[test]
    fn an_error_response_is_shortened() {
        let body =
            "404: <Error><Code>NoSuchBucket</Code><Message>It is gone</Message><Key>owner</Key>";
        let error = Error::NotFound { path: "owner".to_owned(), source: body.into() };
        assert_eq!(describe(&error), "NoSuchBucket: It is gone");
    }

    #[test]
    fn invalid_settings_name_their_option() {
        for url in ["bucket", "s3://", "s3://key:secret@bucket", "file://relative", "gs://bucket"] {
            assert_eq!(open(url, None).err().unwrap().0, "remote_storage_url", "{url}");
        }
        let missing = open("s3://bucket", Some("/nonexistent")).err().unwrap();
        assert_eq!(missing.0, "remote_storage_credentials");
    }
}
