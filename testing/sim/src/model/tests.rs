use super::*;

/// A scope narrow enough for a test that is not optimized.
fn narrow(name: &str, change: impl FnOnce(&mut Scope)) -> Scope {
    let mut scope = Scope::named(name).expect("a scope of that name");
    scope.messages_max = 2;
    scope.crashes = 0;
    change(&mut scope);
    scope
}

/// Searches all of the scope: nothing breaks, and as much is reached as is promised.
fn holds(scope: Scope, led_term: u8, committed: u8) -> Explored {
    let explored = explore(scope, Limits::NONE);
    let violation = explored.violation.as_ref();
    assert!(violation.is_none(), "{violation:#?}");
    assert!(explored.complete);
    let Reached {
        led_term: led,
        committed: most,
        ..
    } = explored.reached;
    assert_eq!((led, most), (led_term, committed), "{explored:?}");
    explored
}

#[test]
fn elections_from_nothing_are_safe() {
    holds(narrow("election", |scope| scope.writes_max = 0), 2, 2);
}

#[test]
fn commits_of_one_leader_and_the_next_are_safe() {
    let explored = holds(narrow("commit", |scope| scope.writes_max = 0), 2, 3);
    assert!(explored.reached.truncations > 0 && explored.reached.leaders_at_once == 2);
}

#[test]
fn crashes_under_a_leader_lose_nothing() {
    let scope = narrow("commit", |scope| {
        (scope.timeouts, scope.crashes, scope.beats) = (0, 1, 1);
        scope.messages_max = 3;
    });
    holds(scope, 1, 2);
}

#[test]
fn figure_8_is_safe() {
    holds(narrow("figure-8", |scope| scope.timeouts = 1), 3, 3);
}

#[test]
fn reads_are_safe() {
    let scope = narrow("reads", |scope| (scope.reads, scope.proposals) = (1, 0));
    let explored = holds(scope, 2, 2);
    assert!(explored.reached.reads_served > 0);
}

#[test]
fn a_search_stops_at_its_limits() {
    let scope = narrow("election", |_| ());
    let limits = Limits {
        states_max: 100,
        ..Limits::NONE
    };
    let explored = explore(scope, limits);
    assert!(!explored.complete && explored.states < 200);
    let limits = Limits {
        depth_max: 3,
        ..Limits::NONE
    };
    let explored = explore(scope, limits);
    assert!(!explored.complete && explored.depth <= 3);
}

#[test]
fn a_search_is_the_same_each_time() {
    let scope = narrow("figure-8", |scope| scope.timeouts = 1);
    assert_eq!(explore(scope, Limits::NONE), explore(scope, Limits::NONE));
}

#[test]
fn a_transfer_is_safe() {
    let scope = narrow("transfer", |scope| {
        (scope.timeouts, scope.writes_max) = (0, 0)
    });
    holds(scope, 2, 3);
}

#[test]
fn a_demotion_is_safe() {
    holds(narrow("demotion", |scope| scope.writes_max = 0), 3, 4);
}

#[test]
fn a_reset_of_one_connection_is_safe() {
    holds(
        narrow("takeover", |scope| (scope.timeouts, scope.beats) = (1, 0)),
        2,
        2,
    );
}

#[test]
fn an_installation_over_a_log_that_contradicts_it_is_safe() {
    holds(narrow("installation", |_| ()), 3, 3);
}

#[test]
fn a_run_prints_a_row_for_each_scope() {
    let scopes = [
        narrow("takeover", |scope| scope.timeouts = 0),
        narrow("figure-8", |scope| scope.timeouts = 1),
    ];
    let mut printed = Vec::new();
    let outcome = run(&scopes, Limits::NONE, &mut printed).expect("memory can be written to");
    let printed = String::from_utf8_lossy(&printed);
    assert_eq!(outcome, Outcome::Sound, "{printed}");
    for name in ["takeover", "figure-8"] {
        let row = printed
            .lines()
            .find(|line| line.starts_with(&format!("| {name} |")));
        assert!(
            row.is_some_and(|row| row.ends_with("| complete |")),
            "{printed}"
        );
    }
}

#[test]
fn scopes_have_names_of_their_own() {
    for (place, scope) in Scope::ALL.iter().enumerate() {
        let first = Scope::ALL.iter().position(|other| other.name == scope.name);
        assert_eq!(first, Some(place));
        assert_eq!(Scope::named(scope.name), Some(*scope));
    }
    assert_eq!(Scope::named("no such scope"), None);
}
