// Shows how long a decision takes.
#![allow(clippy::print_stdout)]

use crate::scram::{Credential, Exchange, First, Mechanism, Refused, decoy};
use crate::*;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proptest::prelude::*;
use std::time::Instant;

fn acl(user: &str, permission: Permission, operation: Operation, pattern: &str) -> Acl {
    let (name, kind) = match pattern.strip_suffix("..") {
        Some(prefix) => (prefix, Pattern::Prefixed),
        None => (pattern, Pattern::Literal),
    };
    Acl {
        kind: ResourceKind::Topic,
        name: name.to_owned(),
        pattern: kind,
        user: user.to_owned(),
        host: ANYBODY.to_owned(),
        operation,
        permission,
    }
}

fn access(acls: impl IntoIterator<Item = Acl>) -> Access {
    let mut access = Access::default();
    for acl in acls {
        access.add(acl);
    }
    access
}

fn ask<'a>(user: &'a str, operation: Operation, topic: &'a str) -> Ask<'a> {
    Ask { user, host: "10.0.0.1", operation, resource: Resource::topic(topic) }
}

#[test]
fn nobody_may_do_anything_that_no_acl_allows() {
    use Operation::{Describe, Read, Write};
    let access = access([
        acl("alice", Permission::Allow, Write, "orders"),
        acl("*", Permission::Allow, Read, "public.."),
        acl("bob", Permission::Deny, Read, "public.secret"),
    ]);
    assert!(access.allows(&ask("alice", Write, "orders")));
    assert!(access.allows(&ask("alice", Describe, "orders")), "follows from Write");
    assert!(!access.allows(&ask("alice", Read, "orders")));
    assert!(!access.allows(&ask("alice", Write, "orders2")));
    assert!(!access.allows(&ask("bob", Write, "orders")));
    assert!(access.allows(&ask("carol", Read, "public.secret")));
    assert!(!access.allows(&ask("bob", Read, "public.secret")), "denying is stronger");
    assert!(access.allows(&ask("bob", Read, "public.other")));
}

/// As in Kafka, `*` is a wildcard only in a literal pattern.
#[test]
fn a_star_in_a_prefix_is_an_ordinary_character() {
    let access = access([
        acl("*", Permission::Deny, Operation::All, "*.."),
        acl("*", Permission::Allow, Operation::All, "*"),
    ]);
    assert!(access.allows(&ask("alice", Operation::Write, "orders")));
    assert!(!access.allows(&ask("alice", Operation::Write, "*orders")));
    assert!(access.allows_any("alice", "10.0.0.1", Operation::Write, ResourceKind::Topic));
}

#[test]
fn a_superuser_may_do_everything() {
    let mut access = access([acl("*", Permission::Deny, Operation::All, "*")]);
    access.set_user("root", Some(User { superuser: true, ..User::default() }));
    assert!(access.allows(&ask("root", Operation::Write, "any")));
    assert_eq!(access.because(&ask("root", Operation::Write, "any")), Because::Superuser);
    access.set_user("root", None);
    assert!(!access.allows(&ask("root", Operation::Write, "any")));
}

#[test]
fn words_are_read_as_they_are_written() {
    for one in Operation::ALL {
        assert_eq!(one.to_string().to_lowercase().parse(), Ok(*one));
        assert_eq!(Operation::of_code(one.code()), Some(*one));
    }
    let unknown = "Drop".parse::<Permission>().expect_err("no permission");
    assert_eq!(unknown.to_string(), "`Drop` is not one of Deny, Allow");
}

/// Few names that have much to do with each other.
fn name() -> impl Strategy<Value = String> {
    "[ab]{0,4}"
}

fn any_acl() -> impl Strategy<Value = Acl> {
    let user = prop_oneof![Just("*"), Just("u"), Just("v")];
    let host = prop_oneof![3 => Just("*"), 1 => Just("h")];
    let named = prop_oneof![1 => Just("*".to_owned()), 5 => name()];
    let pattern = prop_oneof![Just(Pattern::Literal), Just(Pattern::Prefixed)];
    let operation = proptest::sample::select(&Operation::ALL[..7]);
    let permission = prop_oneof![3 => Just(Permission::Allow), 1 => Just(Permission::Deny)];
    (user, host, named, pattern, operation, permission).prop_map(
        |(user, host, name, pattern, operation, permission)| Acl {
            kind: ResourceKind::Topic,
            name,
            pattern,
            user: user.to_owned(),
            host: host.to_owned(),
            operation,
            permission,
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    /// The quick answer is that of a look at every ACL.
    #[test]
    fn the_index_answers_as_the_acls_do(
        acls in proptest::collection::vec(any_acl(), 0..12),
        user in prop_oneof![Just("u"), Just("v"), Just("w")],
        host in prop_oneof![Just("h"), Just("i")],
        topic in name(),
    ) {
        let access = access(acls);
        for operation in &Operation::ALL[1..7] {
            let ask = Ask { user, host, operation: *operation, resource: Resource::topic(&topic) };
            prop_assert_eq!(access.allows(&ask), access.because(&ask).is_allowed(), "{:?}", ask);
            if access.allows(&ask) {
                prop_assert!(access.allows_any(user, host, *operation, ResourceKind::Topic));
            }
        }
    }

    /// If a user may write to any topic, there is a name with which it may.
    #[test]
    fn a_right_to_any_is_a_right_to_one(acls in proptest::collection::vec(any_acl(), 0..8)) {
        let access = access(acls.clone());
        let any = access.allows_any("u", "i", Operation::Write, ResourceKind::Topic);
        let tried = acls.iter().flat_map(|acl| [acl.name.clone(), format!("{}c", acl.name)]);
        // Only an ACL for all topics matches "c".
        let one = tried.chain(["c".to_owned()]).any(|topic| {
            let resource = Resource::topic(&topic);
            access.allows(&Ask { user: "u", host: "i", operation: Operation::Write, resource })
        });
        prop_assert_eq!(any, one);
    }

    /// Nobody has to be there for a message to be read.
    #[test]
    fn any_message_is_read_or_refused(message in proptest::collection::vec(any::<u8>(), 0..60)) {
        let _read = First::read(&message);
        let first = First::read(b"n,,n=user,r=abc").expect("a first message");
        let begun = Exchange::begin(Mechanism::Sha256, first, decoy(b"key", Mechanism::Sha256, "user"), "def");
        prop_assert!(begun.finish(&message).is_err());
    }
}

/// Returns the nanoseconds per decision in each of `rounds` rounds, sorted.
fn decision_times(acl_count: usize, users: usize, rounds: usize) -> Vec<u128> {
    let user = |n: usize| format!("user-{}", n % users);
    let access = access((0..acl_count).map(|n| {
        let pattern = if n % 2 == 0 { format!("team-{n}-..") } else { format!("topic-{n}") };
        acl(&user(n), Permission::Allow, Operation::Write, &pattern)
    }));
    // Half of the requests match no ACL, so a scan cannot stop early.
    let requests: Vec<_> =
        (0..1000).map(|n| n % acl_count).map(|n| (user(n), format!("team-{n}-orders"))).collect();
    let round = |_| {
        let start = Instant::now();
        let asks = requests.iter().map(|(user, topic)| ask(user, Operation::Write, topic));
        assert_eq!(asks.filter(|ask| access.allows(ask)).count(), 500);
        start.elapsed().as_nanos() / requests.len() as u128
    };
    let mut times: Vec<_> = (0..rounds).map(round).collect();
    times.sort_unstable();
    times
}

/// With 1,000 times the ACLs, a scan is hundreds of times slower and a search about three times.
/// Comparing the fastest rounds makes the test independent of the machine's speed and load.
/// `cargo test --release -p ottla-access -- --nocapture` shows the time.
#[test]
fn a_decision_looks_at_few_of_many_acls() {
    let (few, many) = (decision_times(20, 1, 30)[0], decision_times(20_000, 1, 30)[0]);
    assert!(many < 30 * few, "{few} ns with 20 ACLs of one user, {many} ns with 20,000");

    let times = decision_times(10_000, 100, 200);
    println!("{} ns for a decision with 10000 ACLs, at least {}", times[100], times[0]);
}

fn credential(mechanism: Mechanism, password: &[u8], salt: &[u8]) -> Credential {
    let salted = mechanism.salted(password, salt, 4096);
    Credential::of_salted(mechanism, &salted, salt, 4096).expect("as it must be")
}

/// What a client sends that knows the password.
fn proof(mechanism: Mechanism, password: &[u8], salt: &[u8], signed: &[u8]) -> Vec<u8> {
    let salted = mechanism.salted(password, salt, 4096);
    let client_key = mechanism.hmac(&salted, b"Client Key");
    let stored_key = mechanism.hash(client_key.as_ref());
    let signature = mechanism.hmac(stored_key.as_ref(), signed);
    client_key.as_ref().iter().zip(signature.as_ref()).map(|(key, byte)| key ^ byte).collect()
}

/// The example of RFC 7677.
#[test]
fn scram_is_that_of_the_rfc() {
    let salt = STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64");
    let pencil = credential(Mechanism::Sha256, b"pencil", &salt);
    let begin = || {
        let first = First::read(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").expect("a first message");
        assert_eq!(first.user, "user");
        let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        Exchange::begin(Mechanism::Sha256, first, pencil.clone(), nonce)
    };
    let challenge = "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                     s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
    assert_eq!(begin().challenge(), challenge);
    let answer = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                  p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
    let proof = begin().finish(answer.as_bytes());
    assert_eq!(proof.as_deref(), Ok("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));

    let other = answer.replace("p=d", "p=e");
    assert_eq!(begin().finish(other.as_bytes()), Err(Refused::Wrong));
    // Said before: another login has another nonce.
    let first = First::read(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").expect("a first message");
    let later = Exchange::begin(Mechanism::Sha256, first, pencil, "another");
    assert_eq!(later.finish(answer.as_bytes()), Err(Refused::Malformed));
}

/// A client that proves what it knows, as librdkafka before 2.6.1 does: with its nonce twice.
#[test]
fn a_nonce_that_comes_twice_is_as_good() {
    let mechanism = Mechanism::Sha512;
    let kept = credential(mechanism, b"pencil", b"salt");
    for repeated in ["", "abc"] {
        let first = First::read(b"n,,n=user,r=abc").expect("a first message");
        let begun = Exchange::begin(mechanism, first, kept.clone(), "def");
        let unproven = format!("c=biws,r={repeated}abcdef");
        let signed = format!("n=user,r=abc,{},{unproven}", begun.challenge());
        let proof = proof(mechanism, b"pencil", b"salt", signed.as_bytes());
        let answer = format!("{unproven},p={}", STANDARD.encode(proof));
        begun.finish(answer.as_bytes()).expect("the password is right");
    }
}

#[test]
fn a_password_is_known_by_what_is_kept_of_it() {
    for mechanism in Mechanism::ALL {
        let kept = credential(mechanism, b"pencil", b"salt");
        assert!(kept.is_password(mechanism, b"pencil") && !kept.is_password(mechanism, b"Pencil"));
        assert_eq!(format!("{kept:?}"), "Credential { iterations: 4096, .. }");
    }
    let nobody = decoy(b"key", Mechanism::Sha256, "nobody");
    assert!(!nobody.is_password(Mechanism::Sha256, b""));
    assert_eq!(nobody, decoy(b"key", Mechanism::Sha256, "nobody"));
    assert_ne!(nobody.salt, decoy(b"key", Mechanism::Sha256, "somebody").salt);
    assert_ne!(nobody.salt, decoy(b"key", Mechanism::Sha512, "nobody").salt);
}

#[test]
fn names_may_have_commas_and_nobody_acts_for_others() {
    let user = |message: &str| First::read(message.as_bytes()).map(|first| first.user);
    assert_eq!(user("n,,n=a=2Cb=3Dc,r=x"), Ok("a,b=c".to_owned()));
    assert_eq!(user("n,a=eve,n=eve,r=x"), Ok("eve".to_owned()));
    assert_eq!(user("n,a=root,n=eve,r=x"), Err(Refused::Wrong));
    for wrong in ["", "n,,", "n,,n=a", "n,,n=a=b,r=x", "p=tls-unique,,n=a,r=x", "n,,n=a,r="] {
        assert_eq!(user(wrong), Err(Refused::Malformed), "{wrong}");
    }
}

fn denial() -> Acl {
    Acl {
        kind: ResourceKind::Topic,
        name: "orders".to_owned(),
        pattern: Pattern::Literal,
        user: "system:serviceaccount:shop:billing".to_owned(),
        host: ANYBODY.to_owned(),
        operation: Operation::Read,
        permission: Permission::Deny,
    }
}

#[test]
fn hosts_are_compared_in_canonical_form() {
    for (written, host) in
        [("0:0:0:0:0:0:0:1", "::1"), ("::ffff:10.0.0.7", "10.0.0.7"), ("10.1.0.0/16", "10.1.2.3")]
    {
        let (mut access, user) = (Access::default(), denial().user);
        access.add(Acl { permission: Permission::Allow, ..denial() });
        access.add(Acl { host: written.to_owned(), ..denial() });
        let (operation, resource) = (Operation::Read, Resource::topic("orders"));
        let ask = Ask { user: &user, host, operation, resource };
        assert!(!access.allows(&ask) && !access.because(&ask).is_allowed(), "{written}");
        assert!(access.allows(&Ask { host: "10.0.0.8", ..ask }));
    }
}

#[test]
fn an_acl_that_can_never_match_is_invalid() {
    assert_eq!(denial().validate(), Ok(()));
    for (acl, reason) in [
        (Acl { host: "10.0.0.0/33".to_owned(), ..denial() }, "IP address"),
        (Acl { host: "0.0.0.0".to_owned(), ..denial() }, "IP address"),
        (Acl { host: "localhost".to_owned(), ..denial() }, "IP address"),
        (Acl { user: "User:a".to_owned(), ..denial() }, "without `User:`"),
        (Acl { name: "orders.*".to_owned(), ..denial() }, "prefixed pattern"),
        (Acl { kind: ResourceKind::Cluster, ..denial() }, "kafka-cluster"),
    ] {
        assert!(acl.validate().is_err_and(|why| why.contains(reason)), "{acl}");
    }
}
