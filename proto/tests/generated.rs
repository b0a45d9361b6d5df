//! `src/generated` is what the .proto files say. Checked in, so that a build needs none of the
//! twenty crates that make it, and the crates that speak the protocol can begin at once.
//!
//! After a change of a .proto file:
//!
//! ```sh
//! OTTLA_GENERATE=1 cargo test -p ottla-proto --test generated
//! ```

use protox::prost::Message as _;
use regex::{Captures, Regex};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

type Error = Box<dyn std::error::Error>;

/// Where the .proto files are, and below it their packages.
const SOURCES: &str = "proto";

const GENERATED: &str = "src/generated";

const CLIENT_BODY: &str = "let path = NAME;
            crate::unary::call(&mut self.inner, path, request.into_request())";

const SERVER_BODY: &str = "let config = crate::unary::ServerConfig {
                        compression: (self.accept_compression_encodings, self.send_compression_encodings),
                        max_bytes: (self.max_decoding_message_size, self.max_encoding_message_size),
                    };
                    crate::unary::serve(config, req, &self.inner, |it, req| it.NAME(req))";

/// All .proto files, as they import each other.
fn files(dir: &Path, into: &mut Vec<PathBuf>) -> Result<(), Error> {
    for entry in std::fs::read_dir(dir)? {
        let path = entry?.path();
        if path.is_dir() {
            files(&path, into)?;
        } else if path.extension().is_some_and(|extension| extension == "proto") {
            into.push(path.strip_prefix(SOURCES)?.to_owned());
        }
    }
    into.sort();
    Ok(())
}

/// Writes to `out` what a build takes in. protox compiles without a protoc of the system.
fn generate(out: &Path) -> Result<(), Error> {
    let mut sources = Vec::new();
    files(Path::new(SOURCES), &mut sources)?;
    let descriptors = protox::Compiler::new([SOURCES])?
        .include_source_info(true)
        .include_imports(true)
        .open_files(sources)?
        .file_descriptor_set();
    std::fs::write(out.join("descriptors.bin"), descriptors.encode_to_vec())?;
    tonic_prost_build::configure()
        // Payloads travel as `Bytes`: a batch is shared from the socket to the log without a copy.
        .bytes(".")
        // Released with these traits, which prost omits once a message has a list of messages.
        .type_attribute(".ottla.v1.ClusterNode", "#[derive(Eq, Hash)]")
        .type_attribute(".ottla.v1.WorkStart", "#[derive(Eq, Hash)]")
        .type_attribute(".ottla.v1.TopicBindings", "#[derive(Eq, Hash)]")
        .type_attribute(".ottla.v1.EarlierBindings", "#[derive(Eq, Hash)]")
        // They carry credentials. `lib.rs` implements `Debug` for the first without them.
        .skip_debug([
            ".ottla.v1.MirrorSource",
            ".ottla.v1.Push",
            ".ottla.internal.v1.AdministerRequest",
        ])
        .out_dir(out)
        .compile_fds(descriptors)?;
    for name in ["ottla.v1.rs", "ottla.internal.v1.rs"] {
        let code = std::fs::read_to_string(out.join(name))?;
        std::fs::write(out.join(name), share_unary_calls(&code)?)?;
    }
    Ok(())
}

/// Replaces the bodies of unary methods by calls to `src/unary.rs`.
fn share_unary_calls(code: &str) -> Result<String, Error> {
    let client = Regex::new(
        r#"(?s)self\.inner\s+\.ready\(\).*?from_static\(\s*("[^"]+").*?self\.inner\.(\w+)\(req, path, codec\)"#,
    )?;
    let server = Regex::new(
        r"(?s)#\[allow\(non_camel_case_types\)\].*?<T as \w+>::(\w+)\(.*?grpc\.(\w+)\(method, req\).*?Box::pin\(fut\)",
    )?;
    let if_unary = |found: &Captures<'_>, body: &str| match &found[2] {
        "unary" => body.replace("NAME", &found[1]),
        _ => found[0].to_owned(),
    };
    let code = client.replace_all(code, |found: &Captures<'_>| if_unary(found, CLIENT_BODY));
    let code = server.replace_all(&code, |found: &Captures<'_>| if_unary(found, SERVER_BODY));
    assert!(!code.contains(".unary("), "tonic generates different code now");
    Ok(code.into_owned())
}

fn contents(dir: &Path) -> Result<BTreeMap<PathBuf, Vec<u8>>, Error> {
    let read = |entry: std::io::Result<std::fs::DirEntry>| {
        let entry = entry?;
        Ok((entry.file_name().into(), std::fs::read(entry.path())?))
    };
    std::fs::read_dir(dir)?.map(read).collect()
}

#[test]
fn generated_code_is_current() -> Result<(), Error> {
    if std::env::var_os("OTTLA_GENERATE").is_some() {
        return generate(Path::new(GENERATED));
    }
    let fresh = tempfile::tempdir()?;
    generate(fresh.path())?;
    let (fresh, there) = (contents(fresh.path())?, contents(Path::new(GENERATED))?);
    assert!(fresh.keys().eq(there.keys()), "{:?} is to be {:?}", there.keys(), fresh.keys());
    for (name, fresh) in fresh {
        // Not `assert_eq`: nobody reads thousands of lines.
        let is_current = there[&name] == fresh;
        assert!(is_current, "{} is old: OTTLA_GENERATE=1 writes it anew", name.display());
    }
    Ok(())
}
