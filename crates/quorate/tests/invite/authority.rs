//! Invitations in the middle of a change of the authority.

use super::{Site, at, join};

#[test]
fn an_invitation_during_a_change_of_the_authority_works_or_is_refused() {
    let mut site = Site::running(1);
    let step = |site: &Site, title: &str, machines: &[u8]| {
        let line = "cert --authority authority --new-authority new --applications-ready";
        let text = site.at(1, line);
        assert!(text.starts_with(title), "{text}");
        assert_eq!(
            text.matches("quorate join").count(),
            machines.len(),
            "{text}"
        );
        for machine in machines {
            site.ok(&join(*machine));
        }
    };
    site.at(1, "invite @3=z3");
    step(&site, "Step 1", &[1]);
    // The member trusts the new authority, but the applications may not.
    site.refuses(
        &at(1, "invite @2=z2 --authority new"),
        "does not trust",
        "setup",
    );
    site.at(1, "invite @2=z2");
    site.join_all(&[2]);

    step(&site, "Step 2", &[1, 2]);
    site.refuses(&join(3), "no TLS connection", "1");
    site.refuses(&at(1, "invite @3=z3"), "does not trust", "setup");
    site.at(1, "invite @3=z3 --authority new");
    site.join_all(&[3]);

    step(&site, "Step 3", &[1, 2, 3]);
    step(&site, "The change is complete", &[]);
    assert_eq!(site.at(3, "cli get k"), "v\n");
}
