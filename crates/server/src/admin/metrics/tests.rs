use super::*;
use crate::status::NodeInfo;

/// Returns the metrics of a node with a certificate, a peer, a command, an archive and shards, so
/// that none is left out.
fn scrape() -> String {
    let info = "raft_node_id:1\nraft_role:leader\nraft_term:1\nraft_commit_index:1\n\
                raft_applied_index:1\nnode_disk_free_bytes:1\nmemory_accounts:mem_data=1\n\
                shard_standing:open\nshard_number:1\nshard_1:nodes=1,keys=1\nshards_resting:1\n\
                archive_address:a\narchive_state:running\narchive_restorable_ms:";
    let mut snapshot = Snapshot {
        own: NodeInfo::parse(info).map(Into::into),
        peers: vec![PeerStatistics::default()],
        ..Snapshot::default()
    };
    snapshot.replica.memory_room_bytes = Some(1);
    snapshot.traffic.commands.push(("get".into(), 1, 1));
    let (published, certificates) = (Published::new(""), CertificateMetrics::default());
    published.publish(snapshot);
    certificates.set_chains(&[("clients", Vec::new())], Vec::new());
    let mut text = String::new();
    let registry = registry(&published, &DiskMetrics::new(), &certificates);
    prometheus_client::encoding::text::encode(&mut text, &registry).expect("encoded");
    text
}

/// Returns the metrics of a sidecar that has a node and an obstacle.
fn scrape_sidecar() -> String {
    let options = ::sidecar::Options::new(vec!["node:1".into()], [0; 16]);
    let mut status = ::sidecar::Sidecar::new(options, 0).status(0);
    status.obstacle = Some("a \"reason\"".into());
    let published = Arc::<crate::admin::sidecar::SidecarStatus>::default();
    published.publish(status);
    let mut text = String::new();
    let registry = sidecar_registry(&published);
    prometheus_client::encoding::text::encode(&mut text, &registry).expect("encoded");
    assert!(text.contains(r#"{reason="a \"reason\""} 1"#), "{text}");
    text
}

/// Makes a row of the manual from the lines of one metric, which begin after `# HELP`.
fn row(family: &str) -> String {
    let mut lines = family.lines();
    let (name, help) = lines
        .next()
        .and_then(|line| line.split_once(' '))
        .expect("a name");
    let kind = lines
        .next()
        .and_then(|line| line.rsplit(' ').next())
        .expect("a type");
    let suffix = if kind == "counter" { "_total" } else { "" };
    let sample = lines.find(|line| !line.starts_with('#')).expect("a sample");
    let labels = sample
        .split(['{', ','])
        .filter_map(|part| part.split_once('='));
    let labels = Vec::from_iter(labels.map(|(label, _)| format!("`{label}`"))).join(", ");
    format!(
        "| `{name}{suffix}` | {kind} | {labels} | {} |\n",
        help.trim_end_matches('.')
    )
}

#[test]
fn the_page_of_metrics_is_current() {
    const MARK: &str = "<!-- generated: QUORATE_REWRITE=1 cargo test -p quorate-server --lib the_page_of_metrics -->\n";
    let scraped = scrape() + &scrape_sidecar();
    let mut rows = Vec::from_iter(scraped.split("# HELP ").skip(1).map(row));
    rows.sort();
    rows.dedup();
    let table = format!(
        "\n| Metric | Type | Labels | Meaning |\n|---|---|---|---|\n{}",
        rows.concat()
    );
    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../docs/reference/metrics.md"
    );
    let page = std::fs::read_to_string(path).expect("the page");
    let (prose, written) = page.split_once(MARK).expect("the mark");
    match std::env::var_os("QUORATE_REWRITE") {
        Some(_) => std::fs::write(path, [prose, MARK, &table].concat()).expect("written"),
        None => assert_eq!(written, table, "QUORATE_REWRITE=1 writes it anew"),
    }
}
