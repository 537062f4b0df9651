//! A node without data, whose store fails for a moment.

use std::io::{self, BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::thread;

use harness::Cluster;

use super::empty_start::{archive_key, lose_volumes, plan, refusal};
use super::files;

/// A failure of a store.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Status(u16),
    Closes,
    Hangs,
    /// A proxy answers with its own page.
    Garbage,
}

/// Lists the files of a directory as a bucket, after the faults have hit one request each.
fn serve(listener: &TcpListener, directory: &Path, faults: &[Fault]) -> io::Result<()> {
    let (mut faults, mut hanging) = (faults.iter(), Vec::<TcpStream>::new());
    for mut client in listener.incoming().flatten() {
        let (mut input, mut head) = (BufReader::new(&client), String::new());
        while input.read_line(&mut head)? > 2 {}
        let (status, body) = match faults.next() {
            Some(Fault::Status(status)) => (*status, String::new()),
            Some(Fault::Closes) => continue,
            Some(Fault::Hangs) => {
                hanging.push(client);
                continue;
            }
            Some(Fault::Garbage) => (200, "<html><body>".to_owned()),
            None => (200, listing(directory, &head)),
        };
        let headers = format!("Connection: close\r\nContent-Length: {}", body.len());
        write!(client, "HTTP/1.1 {status} X\r\n{headers}\r\n\r\n{body}")?;
    }
    Ok(())
}

fn listing(directory: &Path, request: &str) -> String {
    let mut parts = request.split(['?', '&', ' ']);
    let prefix = parts.find_map(|it| it.strip_prefix("prefix="));
    let prefix = prefix.unwrap_or_default().replace("%2F", "/");
    let row = |path: &Path| {
        let key = path.strip_prefix(directory).ok()?.to_str()?;
        let rest = "<Size>1</Size><LastModified>2025-01-01T00:00:00Z</LastModified>";
        (key.starts_with(&prefix)).then(|| format!("<Contents><Key>{key}</Key>{rest}</Contents>"))
    };
    let rows = String::from_iter(files(directory).iter().filter_map(|it| row(it)));
    format!("<ListBucketResult>{rows}</ListBucketResult>")
}

#[test]
fn an_empty_node_serves_after_no_failure_of_the_store() {
    let (place, plan) = plan(1);
    let mut cluster = Cluster::start(&plan);
    archive_key(&cluster, "order");
    lose_volumes(&mut cluster);
    let node = cluster.node_mut(1);
    node.set("archive", "s3://bucket");
    // The store's client repeats a failed request once by itself.
    for faults in [
        &[Fault::Status(503), Fault::Status(429)][..],
        &[Fault::Status(500), Fault::Closes],
        &[Fault::Garbage],
        &[Fault::Hangs],
        &[Fault::Status(403)],
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let endpoint = format!("http://{}", listener.local_addr().expect("bound"));
        let directory = place.path().to_owned();
        thread::spawn(move || serve(&listener, &directory, faults));
        let variables = [
            ("AWS_ENDPOINT_URL", endpoint.as_str()),
            ("AWS_ACCESS_KEY_ID", "id"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
        ];
        node.set_variables(&variables.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let line = refusal(node, 2);
        let reason = match faults {
            [Fault::Status(403)] => "before it has read the archive",
            _ => "the archive has data",
        };
        assert!(line.contains(reason), "{faults:?}: {line}");
    }
}
