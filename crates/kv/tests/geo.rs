//! Searches in areas that are hard to cover with cells.

use crate::support::Replica;

#[test]
fn a_circle_has_the_members_just_within_its_radius() {
    let mut replica = Replica::new();
    for (longitude, latitude) in [(0.0, 0.0), (13.4, 52.5), (179.999, -70.0), (-180.0, 84.0)] {
        for degrees in [1e-5, 0.01, 1.0] {
            for (east, north) in [(1.0, 0.0), (-1.0, 0.0), (0.0, 1.0), (0.0, -1.0), (9.0, 0.1)] {
                let moved = f64::rem_euclid(longitude + east * degrees + 180.0, 360.0) - 180.0;
                let other = format!("{moved} {}", latitude + north * degrees);
                replica.run(&format!(
                    "GEOADD key {longitude} {latitude} center {other} other"
                ));
                let reply = replica.run("GEODIST key center other");
                let distance: f64 = reply
                    .split('|')
                    .nth(1)
                    .expect("a bulk")
                    .parse()
                    .expect("metres");
                for (radius, count) in [(distance + 1e-4, "*2|"), (distance - 1e-4, "*1|")] {
                    let reply = replica.run(&format!(
                        "GEOSEARCH key FROMMEMBER center BYRADIUS {radius} m"
                    ));
                    assert!(reply.starts_with(count), "{other} within {radius}: {reply}");
                }
            }
        }
    }
}

/// Valkey 9.1 misses these members.
#[test]
fn a_wide_polygon_has_all_its_members() {
    let mut replica = Replica::new();
    replica.run("GEOADD key 0 70 north 100 2 equator");
    replica.expect(&[
        // The mean of the vertices is the pole, which has no cell.
        (
            "GEOSEARCH key BYPOLYGON 4 -90 60 90 60 90 80 -90 80",
            "*1|$5|north|",
        ),
        // The vertices are near each other on the sphere, but the edges go around the earth.
        (
            "GEOSEARCH key BYPOLYGON 3 -177 24 180 -2 -168 6",
            "*1|$7|equator|",
        ),
    ]);
}
