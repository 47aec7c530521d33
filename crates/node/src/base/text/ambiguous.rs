//! Addresses that have two readings. They are refused, because the wrong one leads to another host.

use std::net::Ipv6Addr;

/// Why `HOST` or `HOST:PORT` is ambiguous, with both spellings. `None` if it has one reading.
pub fn ambiguity(address: &str) -> Option<String> {
    without_brackets(address).or_else(|| zero_padded(address))
}

/// The last group of `fd00::1:5` may be a port.
fn without_brackets(address: &str) -> Option<String> {
    let (host, port) = address.rsplit_once(':')?;
    let are_both_ips = [address, host].iter().all(|text| text.parse::<Ipv6Addr>().is_ok());
    (are_both_ips && port.parse::<u16>().is_ok()).then(|| {
        format!(
            "is ambiguous without brackets; write [{host}]:{port} if {port} is the port, or [{address}] if it is not"
        )
    })
}

/// The resolver reads the 010 in `10.0.0.010` as an octal number.
pub(super) fn zero_padded(address: &str) -> Option<String> {
    let (host, port) = address.split_at(address.find(':').unwrap_or(address.len()));
    if !host.contains('.') || !host.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return None;
    }
    let read = |padded_radix: u32| {
        let numbers = host.split('.').map(|number| {
            let radix = if number.starts_with('0') { padded_radix } else { 10 };
            u32::from_str_radix(number, radix).ok().map(|number| number.to_string())
        });
        Some(numbers.collect::<Option<Vec<String>>>()?.join(".") + port)
    };
    let decimal = read(10)?;
    match read(8) {
        Some(octal) if octal == decimal => None,
        Some(octal) => Some(format!(
            "is ambiguous with its leading zeros; write {decimal} if the numbers are decimal, or {octal} if they are octal"
        )),
        None => Some(format!("has leading zeros, which mark octal numbers; write {decimal}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ambiguous_address_gets_both_spellings() {
        for (address, spellings) in [
            ("127.000.000.010", ["write 127.0.0.10 ", "or 127.0.0.8 "]),
            ("010.0.0.5:7", ["write 10.0.0.5:7 ", "or 8.0.0.5:7 "]),
            ("0177.1", ["write 177.1 ", "or 127.1 "]),
            ("10.0.0.009", ["write 10.0.0.9", "octal"]),
            ("fd00::1:5", ["[fd00::1]:5", "[fd00::1:5]"]),
            ("::1:7001", ["[::1]:7001", "[::1:7001]"]),
        ] {
            let problem = ambiguity(address).expect(address);
            assert!(spellings.iter().all(|it| problem.contains(it)), "{problem}");
        }
    }

    #[test]
    fn an_address_with_one_reading_is_not_ambiguous() {
        let ipv4 =
            ["10.0.0.100", "127.000.000.007", "10.0.0.5:07946", "010.example:1", "0:1", "1..2"];
        let ipv6 = ["::1", "[::1]:2", "[::010]", "fd00::1:a", "fd00::1:31000", "1:2:3:4:5:6:7:8"];
        for address in ipv4.into_iter().chain(ipv6) {
            assert_eq!(ambiguity(address), None, "{address}");
        }
    }
}
