//! Mocks the reported quirks of S3 servers that the tests cannot run. `tests/cluster` uses real servers.

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

use super::*;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Quirk {
    RefusesQuotes,
    IgnoresUnquotedTags,
    Throttles,
    Redirects,
}

/// Serves one object, whose ETag is the number of uploads.
async fn serve(listener: TcpListener, quirk: Quirk) {
    let (mut version, mut is_throttled) = (0, false);
    loop {
        let mut stream = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while stream.read_line(&mut head).await.unwrap() > "\r\n".len() {}
        let header = |name: &str| head.lines().find_map(|line| line.strip_prefix(name));
        let length = header("content-length: ").map_or(0, |length| length.parse().unwrap());
        stream.read_exact(&mut vec![0; length]).await.unwrap();
        let is_met = match header("if-match: ") {
            None => version == 0,
            Some(tag) if quirk == Quirk::RefusesQuotes => tag == version.to_string(),
            Some(tag) => !tag.starts_with('"') || tag == format!("\"{version}\""),
        };
        let status = match quirk {
            Quirk::Redirects => 301,
            _ if head.starts_with("GET") && version == 0 => 404,
            _ if head.starts_with("GET") => 200,
            _ if std::mem::take(&mut is_throttled) => 429,
            _ if !is_met => 412,
            _ => {
                (version, is_throttled) = (version + 1, quirk == Quirk::Throttles);
                200
            }
        };
        let response = format!(
            "HTTP/1.1 {status} X\r\netag: \"{version}\"\r\nx-amz-bucket-region: eu-west-1\r\nconnection: close\r\n\r\n"
        );
        stream.write_all(response.as_bytes()).await.unwrap();
    }
}

/// Starts a mock server, and passes the test a client factory.
async fn with_server(quirk: Quirk, test: impl AsyncFnOnce(&dyn Fn() -> Bucket)) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("http://{}/bucket", listener.local_addr().unwrap());
    let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"].map(|key| (key.into(), "x".into()));
    let settings = Settings { environment: keys.into(), ..Settings::default() };
    let connect = || Bucket::new(&address, "cluster", &settings).unwrap();
    tokio::select! {
        () = serve(listener, quirk) => {}
        () = test(&connect) => {}
    }
}

#[tokio::test]
async fn servers_that_refuse_quotes_or_throttle_pass_the_probe() {
    for quirk in [Quirk::RefusesQuotes, Quirk::Throttles] {
        with_server(quirk, async |connect| connect().check_conditions("a").await.unwrap()).await;
    }
}

#[tokio::test]
async fn outdated_upload_is_not_repeated_without_quotes() {
    with_server(Quirk::IgnoresUnquotedTags, async |connect| {
        let mut slow = connect();
        slow.write("a", Vec::new()).await.unwrap();
        connect().write("a", Vec::new()).await.unwrap();
        let error = slow.write("a", Vec::new()).await.unwrap_err();
        assert!(error.to_string().contains("412"), "{error}");
    })
    .await;
}

#[tokio::test]
async fn redirect_names_the_region() {
    with_server(Quirk::Redirects, async |connect| {
        let error = connect().read("a").await.unwrap_err();
        assert_eq!(error.to_string(), "the bucket is in the region `eu-west-1`");
    })
    .await;
}
