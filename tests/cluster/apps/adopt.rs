//! A project of the real Docker Compose becomes an app: its data stays, and only one container of a service runs.

use std::path::PathBuf;

use crate::support::{
    Cluster, CommandOutput, LONG_TIMEOUT, MUSTER, SHORT_TIMEOUT, fetch, wait_for,
};

const COMPOSE: &str = "docker-compose=5.5.1";

/// The database has a volume without a name.
const FILE: &str = "services:
  web:
    image: busybox:1
    command: [httpd, -f, -p, '80', -h, /etc]
    stop_signal: SIGKILL
    restart: always
    ports: ['8097:80']
    depends_on: [cache, db]
  cache:
    image: redis:7
    command: [--appendonly, 'yes']
    restart: unless-stopped
    volumes: ['cache:/data', 'spare:/spare']
  db:
    image: postgres:15
    restart: always
    environment: { POSTGRES_HOST_AUTH_METHOD: trust }
volumes: { cache: {}, spare: {} }
";

/// A host on which Docker Compose runs the project `shop`.
struct Shop {
    cluster: Cluster,
    compose: String,
    folder: PathBuf,
}

impl Shop {
    /// Returns `None` if the tests on real hosts are skipped.
    fn open(n_hosts: usize) -> Option<Self> {
        let compose = fetch(COMPOSE)?;
        let cluster = Cluster::form(n_hosts);
        cluster.load("h1", &["busybox:1", "postgres:15"]);
        cluster.load_everywhere(&["redis:7"]);
        let folder = cluster.compose("shop", FILE);
        let shop = Self { cluster, compose, folder };
        shop.compose("up -d").success();
        // While the image creates the database, it starts and stops the server once.
        let create = "CREATE TABLE IF NOT EXISTS log AS SELECT generate_series(1, 1000) AS i";
        wait_for("the database answers", LONG_TIMEOUT, || shop.sql("shop-db-1", create).code == 0);
        shop.docker("exec shop-cache-1 redis-cli set visits 17").success();
        Some(shop)
    }

    fn docker(&self, args: &str) -> CommandOutput {
        self.cluster.shell("h1", &self.folder, &format!("docker {args}"))
    }

    fn compose(&self, args: &str) -> CommandOutput {
        self.cluster.shell("h1", &self.folder, &format!("{} {args}", self.compose))
    }

    fn muster(&self, args: &str) -> CommandOutput {
        self.cluster.shell("h1", &self.folder, &format!("MUSTER {args}"))
    }

    fn sql(&self, container: &str, text: &str) -> CommandOutput {
        self.docker(&format!("exec {container} psql -AtqU postgres -c '{text}'"))
    }

    /// Returns the number of rows in the log; 0 without a log, and `None` if the database does not answer.
    fn rows(&self, container: &str) -> Option<usize> {
        let output = self.sql(container, "SELECT count(*) FROM log");
        let is_new = output.stderr.contains("does not exist");
        if is_new { Some(0) } else { output.stdout.trim().parse().ok() }
    }

    /// Returns the names of the running containers, in groups: those of Docker Compose, and those of muster.
    fn running(&self) -> [Vec<String>; 2] {
        // Both have the same names.
        ["com.docker.compose.project", "muster.app"].map(|label| {
            let command = format!("ps --format '{{{{.Names}}}}' --filter label={label}=shop");
            self.docker(&command).success().lines().map(str::to_owned).collect()
        })
    }

    /// Checks that muster runs the project with its data, and nobody else does.
    fn expect_adopted(&self) {
        let [old, new] = self.running();
        assert!(old.is_empty() && new.len() == 3, "{old:?} {new:?}");
        let [db, cache] = ["db", "cache"].map(|service| {
            let mut containers = self.cluster.containers("h1", service);
            containers.pop().expect("it runs")
        });
        wait_for("all rows are there", SHORT_TIMEOUT, || self.rows(&db) == Some(1000));
        let visits = self.docker(&format!("exec {cache} redis-cli get visits")).success();
        assert_eq!(visits, "17");
        wait_for("the page answers", SHORT_TIMEOUT, || self.serves());
    }

    fn serves(&self) -> bool {
        let url = format!("http://{}:8097/hostname", self.cluster.address("h1"));
        self.cluster.exec("outside", &["curl", "-fsS", "-m", "5", &url]).code == 0
    }
}

#[test]
fn project_is_adopted_with_its_data_or_left_running() {
    let Some(shop) = Shop::open(2) else { return };
    let before = shop.docker("ps -q --no-trunc").success();
    let plan = shop.muster("adopt --dry-run").success();
    assert!(plan.contains("exists; its data is kept"), "{plan}");
    assert!(shop.cluster.ps("h1", "shop").is_none());
    let broken = FILE.replace("httpd, -f", "'false', -f");
    std::fs::write(shop.folder.join("compose.yaml"), broken).expect("the folder is ours");
    shop.muster("adopt -y").assert_exit(1, "its old containers are running again");
    assert_eq!(shop.docker("ps -q --no-trunc").success(), before, "the same containers run");
    wait_for("all rows are there", SHORT_TIMEOUT, || shop.rows("shop-db-1") == Some(1000));
    let policies = "inspect -f '{{.HostConfig.RestartPolicy.Name}}' shop-web-1 shop-cache-1";
    assert_eq!(shop.docker(policies).success(), "always\nunless-stopped");
    wait_for("the page answers", SHORT_TIMEOUT, || shop.serves());

    std::fs::write(shop.folder.join("compose.yaml"), FILE).expect("the folder is ours");
    shop.muster("adopt -y").success();
    shop.expect_adopted();
    let plan = shop.muster("plan");
    assert_eq!(plan.code, 0, "the app is as the file says: {plan:?}");
    let again = shop.compose("up -d");
    assert!(again.code != 0, "the old containers cannot start by mistake: {again:?}");
    shop.expect_adopted();
    shop.muster("adopt --clean").success();
    assert_eq!(shop.docker("ps -aq --filter name=before-muster").success(), "");
    shop.expect_adopted();
    // Both volumes move together, and Docker Compose created the old copies.
    shop.muster("volume mv shop_cache h2").success();
    shop.muster("volume rm -y --host h1 shop_spare").success();
    assert!(!shop.docker("volume ls -q").success().contains("shop_spare"));
    shop.muster("volume mv --replace shop_cache h1").success();
    shop.expect_adopted();
    shop.muster("down").success();
    shop.compose("up -d").success();
    wait_for("Docker Compose is running it again", SHORT_TIMEOUT, || shop.serves());
    assert_eq!(shop.docker("exec shop-cache-1 redis-cli get visits").success(), "17");
}

#[test]
fn power_cut_during_adoption_leaves_only_new_containers() {
    let Some(shop) = Shop::open(1) else { return };
    shop.cluster.spawn_in("h1", "adopt", &shop.folder, &[MUSTER, "adopt", "-y"]);
    let cut_power = || {
        shop.cluster.control(&["kill", "h1"]);
        shop.cluster.boot("h1");
    };
    wait_for("the first old container stops", LONG_TIMEOUT, || shop.running()[0].len() < 3);
    cut_power();
    wait_for("the old containers are put aside", LONG_TIMEOUT, || {
        let names = shop.docker("ps -a --format '{{.Names}}'").success();
        names.lines().filter(|name| name.ends_with(".before-muster")).count() == 3
    });
    shop.expect_adopted();

    let volumes = shop.docker("volume ls --quiet | sort").success();
    cut_power();
    assert_eq!(shop.docker("volume ls --quiet | sort").success(), volumes, "Docker forgets none");
}
