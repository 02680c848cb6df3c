//! Output on a narrow terminal, against a fake agent.

use crate::exec::interactive::Terminal;
use crate::harness::Cluster;

const SHOP: &str = "services: {web: {image: 'nginx:1.27', ports: ['8080:80']}}\n";
const COLUMNS: usize = 44;

#[test]
fn tables_and_messages_fit_and_keep_their_words() {
    for command in [
        "host ls",
        "ps",
        "history",
        "ingress ls",
        "volume ls",
        "doctor --network",
        "ps -p mall",
        "up --detatch-everything-at-once",
    ] {
        let cluster = Cluster::running_quietly(SHOP);
        let piped = cluster.run(command);
        let piped = format!("{}\n{}", piped.stdout, piped.stderr);
        let terminal =
            Terminal::run(&cluster, &format!("stty cols {COLUMNS}; NO_COLOR=1 MUSTER {command}"));
        terminal.await_screen("all\r\n");
        let screen = terminal.screen();
        let shown = screen.lines().skip_while(|line| line.starts_with("Script started"));
        let shown: Vec<&str> = shown.take_while(|line| !line.starts_with("code ")).collect();
        assert!(!shown.is_empty(), "{screen}");
        for line in shown {
            let is_command = line.starts_with('`') && line.matches('`').count() == 2;
            assert!(line.trim_end().chars().count() <= COLUMNS || is_command, "{line}\n{screen}");
            let is_whole = |word| piped.split_whitespace().any(|whole| whole == word);
            assert!(line.split_whitespace().all(is_whole), "{line}\n{piped}");
        }
        terminal.close();
    }
}
