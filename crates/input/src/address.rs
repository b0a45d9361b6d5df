//! Addresses of nodes, as `HOST:PORT`.

use std::net::Ipv6Addr;

/// Parses `HOST:PORT`. An IPv6 address is returned without its brackets. Does no DNS lookup.
///
/// # Errors
/// Says what is wrong with the text.
pub fn host_port(text: &str) -> Result<(String, u16), String> {
    let text = text.trim();
    split(text).map_err(|why| format!("{text:?} is not of the form HOST:PORT: {why}"))
}

fn split(text: &str) -> Result<(String, u16), String> {
    if let Some((_, address)) = text.split_once("://") {
        return Err(format!("without a scheme it is {}", address.trim_end_matches('/')));
    }
    if text.contains(',') {
        return Err("one address is expected, not a list".to_owned());
    }
    let (host, port) = text.rsplit_once(':').ok_or("the port is missing")?;
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    // Without brackets, the port of an IPv6 address looks like its last group.
    if bracketed.is_none() && host.contains(':') {
        return Err("an IPv6 address needs brackets, as in [::1]:7401".to_owned());
    }
    match bracketed {
        Some(address) if address.parse::<Ipv6Addr>().is_err() => {
            return Err(format!("{address:?} is not an IPv6 address"));
        }
        None if host.is_empty() => return Err("the host is missing".to_owned()),
        None if !host.chars().all(is_of_a_name) => {
            return Err(
                "the host must be a name or an address: letters, digits, `.`, `-`, `_`".to_owned()
            );
        }
        _ => {}
    }
    let number = port.bytes().all(|byte| byte.is_ascii_digit()).then(|| port.parse().ok());
    match number.flatten() {
        Some(port) if port > 0 => Ok((bracketed.unwrap_or(host).to_owned(), port)),
        _ => Err("the port must be a number from 1 to 65535".to_owned()),
    }
}

fn is_of_a_name(char: char) -> bool {
    char.is_ascii_alphanumeric() || ['.', '-', '_'].contains(&char)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_addresses_are_taken_as_people_type_them() {
        for (text, host, port) in [
            ("127.0.0.1:7401", "127.0.0.1", 7401),
            ("ottla_1.example-net.org:1", "ottla_1.example-net.org", 1),
            (" ottla-1:7401\r", "ottla-1", 7401),
            ("[2001:db8::1]:65535", "2001:db8::1", 65535),
        ] {
            assert_eq!(host_port(text), Ok((host.to_owned(), port)), "{text}");
        }
    }

    #[test]
    fn what_is_no_address_is_refused_with_its_cause() {
        for (text, told) in [
            ("", "the port is missing"),
            ("localhost", "the port is missing"),
            ("localhost:", "1 to 65535"),
            ("localhost:0", "1 to 65535"),
            ("localhost:+7401", "1 to 65535"),
            ("localhost:70000", "1 to 65535"),
            (":7401", "the host is missing"),
            ("PLAINTEXT://ottla-1:7401", "it is ottla-1:7401"),
            ("http://ottla-1:7401/", "it is ottla-1:7401"),
            ("ottla-1:7401,ottla-2:7401", "not a list"),
            ("::1:7401", "brackets"),
            ("2001:db8::1", "brackets"),
            ("[ottla-1]:7401", "not an IPv6 address"),
            ("ottla 1:7401", "letters, digits"),
            ("user@ottla-1:7401", "letters, digits"),
        ] {
            let error = host_port(text).expect_err(text);
            assert!(error.contains(told), "{error}");
        }
    }
}
