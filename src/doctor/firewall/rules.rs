//! Checks whether firewall rules allow a port. Pure.

use super::Port;

/// Returns true if ufw's `user.rules` allow the port from at least one source. An earlier rule that denies all
/// sources takes precedence.
pub(super) fn ufw_allows(rules: &str, port: Port) -> bool {
    for rule in rules.lines().filter(|line| line.starts_with("-A ufw-user-input ")) {
        let words: Vec<&str> = rule.split_whitespace().collect();
        let value = |option: &str| words.windows(2).find(|two| two[0] == option).map(|two| two[1]);
        let has_port = match value("--dport").or(value("--dports")) {
            Some(ranges) => ranges.split(',').any(|range| contains(range, ':', port)),
            // Such a rule is for another interface, such as that of a VPN.
            None => value("-i").is_none(),
        };
        if !has_port
            || value("-p").is_some_and(|name| ![port.protocol.as_str(), "all"].contains(&name))
        {
            continue;
        }
        match value("-j") {
            Some("ACCEPT" | "ufw-user-limit-accept") => return true,
            Some("DROP" | "REJECT") if value("-s").or(value("-i")).is_none() => return false,
            Some(_) | None => {}
        }
    }
    false
}

/// Returns true if the output of `firewall-cmd` has the port, as in `80/tcp 7000-8000/udp`.
pub(super) fn firewalld_allows(ports: &str, port: Port) -> bool {
    let mut ranges = ports.split_whitespace().filter_map(|word| word.split_once('/'));
    ranges.any(|(range, protocol)| protocol == port.protocol.as_str() && contains(range, '-', port))
}

/// `range` is a port, or the first and the last one.
fn contains(range: &str, separator: char, port: Port) -> bool {
    let (first, last) = range.split_once(separator).unwrap_or((range, range));
    matches!((first.parse(), last.parse()), (Ok(first), Ok(last)) if (first..=last).contains(&port.number))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ufw_uses_the_first_matching_rule() {
        let [port, _] = Port::for_agent(7400);
        let check = |rules: &[&str], expected: bool| {
            let text: Vec<_> =
                rules.iter().map(|rule| format!("-A ufw-user-input {rule}")).collect();
            assert_eq!(ufw_allows(&text.join("\n"), port), expected, "{rules:?}");
        };
        let allow = "-p udp --dport 7400 -j ACCEPT";
        check(&[allow], true);
        check(&["-p udp --dport 7400 -s 10.0.0.0/24 -j ACCEPT"], true);
        check(&["-s 10.0.0.0/24 -j ACCEPT"], true);
        check(&["-p udp -m multiport --dports 53,7000:8000 -j ACCEPT"], true);
        check(&["-s 192.0.2.7 -j DROP", allow], true);
        check(&[], false);
        check(&["-p tcp --dport 7400 -j ACCEPT"], false);
        check(&["-p udp --dport 740 -j ACCEPT"], false);
        check(&["-i wg0 -j ACCEPT"], false);
        check(&["-p udp --dport 7400 -j DROP", allow], false);
    }

    #[test]
    fn firewalld_allows_single_ports_and_ranges() {
        let [udp, tcp] = Port::for_agent(7400);
        assert!(firewalld_allows("80/tcp 7400/udp\n", udp));
        assert!(firewalld_allows("muster\n  ports: 7000-7999/tcp\n", tcp));
        assert!(!firewalld_allows("80/tcp 7400/udp\n", tcp));
    }
}
