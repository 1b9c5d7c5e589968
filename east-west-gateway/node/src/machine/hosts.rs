//! The names of Services in `/etc/hosts`. Unlike a DNS server, this works with any resolver and
//! cannot break other names.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::net::IpAddr;

pub(super) const FILE: &str = "/etc/hosts";
/// Ends each line that the node proxy owns.
const MARK: &str = " # isthmus-node";

pub(super) fn update(names: &BTreeSet<(&str, IpAddr)>) -> io::Result<()> {
    let old = fs::read(FILE)?;
    let new = with_names(&old, names);
    if new != old {
        // A new file would lose a bind mount and the SELinux label. Truncating first would hide all
        // names for a moment.
        let mut file = File::options().write(true).open(FILE)?;
        file.write_all(&new)?;
        file.set_len(new.len() as u64)?;
    }

    Ok(())
}

/// `service.namespace` is omitted, because it can be a public name.
fn with_names(file: &[u8], names: &BTreeSet<(&str, IpAddr)>) -> Vec<u8> {
    let others = file
        .split_inclusive(|byte| *byte == b'\n')
        .filter(|line| !line.trim_ascii_end().ends_with(MARK.as_bytes()));

    let mut new: Vec<u8> = others.flatten().copied().collect();
    if new.last().is_some_and(|last| *last != b'\n') {
        new.push(b'\n');
    }

    for (name, address) in names {
        let short = name.strip_suffix(".cluster.local").unwrap_or_default();
        new.extend(format!("{address} {name} {name}. {short}{MARK}\n").bytes());
    }

    new
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_lines_stay_as_they_are() {
        let names = [("db.shop.svc.cluster.local", [10, 96, 0, 7].into())].into();
        let joined = with_names(b"# caf\xe9\r\n127.0.0.1 localhost", &names);
        assert!(joined.ends_with(b"localhost\n10.96.0.7 db.shop.svc.cluster.local db.shop.svc.cluster.local. db.shop.svc # isthmus-node\n"));
        assert_eq!(with_names(&joined, &names), joined);

        let edited = [&joined[..], b"::1 added\n"].concat();
        assert_eq!(
            with_names(&edited, &[].into()),
            b"# caf\xe9\r\n127.0.0.1 localhost\n::1 added\n"
        );
    }
}
