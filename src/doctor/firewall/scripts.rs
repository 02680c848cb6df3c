//! Shell scripts that open and close ports in `ufw` and `firewalld`, on this machine or over SSH. They mark what they
//! open, so that closing leaves the administrator's rules alone.

use super::{Firewall, Port, UFW_RULES};
use muster_runtime::config::DEFAULT_PORT;

/// Keeps any rule that the administrator has for a port, because it may deny the port or limit its sources.
const OPEN_UFW: &str = r#"
for port in $ports; do
  rule="^### tuple ### [a-z_-]+ (${port#*/}|any) ([0-9:,]+,)?${port%/*}(,[0-9:,]+)? .* in( |_|\$)"
  grep -Eq "$rule" "$rules" || ufw allow "$port" comment muster
done
"#;

const CLOSE_UFW: &str = r#"
for port in $(ufw show added | sed -n "s/^ufw allow \([^ ]*\) comment 'muster'$/\1/p") "$unmarked"; do
  ufw delete allow "$port"
done
"#;

/// Does not reload firewalld, which would discard its runtime configuration.
const OPEN_FIREWALLD: &str = r#"
[ -e /etc/firewalld/services/muster.xml ] || firewall-cmd --quiet --permanent --new-service=muster
firewall-cmd --quiet --permanent --service=muster $(printf -- '--add-port=%s ' $ports)
firewall-cmd --quiet --permanent --add-service=muster
firewall-cmd --quiet $(printf -- '--add-port=%s ' $ports)
"#;

/// Does not reload firewalld, which would make Docker restore the rules of deleted networks.
const CLOSE_FIREWALLD: &str = r#"
ports=$unmarked
if [ -e /etc/firewalld/services/muster.xml ]; then
  ports="$ports $(firewall-cmd --permanent --service=muster --get-ports)"
  firewall-cmd --quiet --permanent --remove-service=muster
  firewall-cmd --quiet --permanent --delete-service=muster
  rm -f /etc/firewalld/services/muster.xml.old
fi
if firewall-cmd --list-services | grep -qw muster; then firewall-cmd --quiet --remove-service=muster; fi
firewall-cmd --quiet --permanent --remove-port="$unmarked"
for port in $ports; do
  firewall-cmd --quiet --permanent --query-port="$port" || firewall-cmd --quiet --remove-port="$port"
done
"#;

impl Firewall {
    /// Returns a script that opens ports, now and after a reboot.
    pub fn open_script(self, ports: &[Port]) -> String {
        let ports: Vec<String> = ports.iter().map(Port::to_string).collect();
        let script = match self {
            Self::Ufw => OPEN_UFW,
            Self::Firewalld => OPEN_FIREWALLD,
        };
        format!("set -e; rules={UFW_RULES} ports='{}'{script}", ports.join(" "))
    }

    /// Returns a script that closes the ports again, and the one that version 0.1.0 opened without marking it.
    pub fn close_script(self) -> String {
        let script = match self {
            Self::Ufw => CLOSE_UFW,
            Self::Firewalld => CLOSE_FIREWALLD,
        };
        format!("set -e; unmarked={DEFAULT_PORT}/udp{script}")
    }
}
