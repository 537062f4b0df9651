//! The switches of a thread.

use std::cell::{Cell, RefCell};
use std::marker::PhantomData;

use crate::{Canary, Point};

thread_local! {
    static CANARY: Cell<Option<Canary>> = const { Cell::new(None) };
    /// A bit for each point that may fire in this run.
    static ACTIVE: Cell<u64> = const { Cell::new(0) };
    static DECIDE: RefCell<Option<Decide>> = const { RefCell::new(None) };
}

/// Decides whether an active point fires this time.
type Decide = Box<dyn FnMut(Point) -> bool>;

/// A guard that turns all switches off when it is dropped.
#[derive(Debug)]
#[must_use = "the switches are off again when this is dropped"]
pub struct Armed {
    /// The switches belong to the thread that set them.
    not_send: PhantomData<*const ()>,
}

/// Sets this thread's switches: the mistake to make, if any, the points that may fire, and the
/// function that decides when they do.
pub fn arm(canary: Option<Canary>, active: &[Point], decide: Decide) -> Armed {
    CANARY.set(canary);
    ACTIVE.set(active.iter().fold(0, |bits, &point| bits | bit(point)));
    DECIDE.set(Some(decide));
    Armed {
        not_send: PhantomData,
    }
}

/// Returns true if the point may fire in this run. This draws no random choice.
pub fn is_active(point: Point) -> bool {
    ACTIVE.get() & bit(point) != 0
}

impl Drop for Armed {
    fn drop(&mut self) {
        CANARY.set(None);
        ACTIVE.set(0);
        DECIDE.set(None);
    }
}

/// Returns true if the mistake is switched on. Only patched code calls this.
#[inline]
pub fn canary(canary: Canary) -> bool {
    CANARY.get() == Some(canary)
}

#[inline]
pub(crate) fn fires(point: Point) -> bool {
    is_active(point) && decide(point)
}

#[cold]
fn decide(point: Point) -> bool {
    DECIDE.with_borrow_mut(|decide| decide.as_mut().is_some_and(|decide| decide(point)))
}

fn bit(point: Point) -> u64 {
    1 << point as u8
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn switches_are_off_until_armed_and_after() {
        let point = Point::ALL[0];
        assert!(!fires(point));
        let armed = arm(Some(Canary::ALL[0]), &[point], Box::new(|_| true));
        assert!(fires(point));
        assert!(canary(Canary::ALL[0]) && !canary(Canary::ALL[1]));
        drop(armed);
        assert!(!fires(point) && !canary(Canary::ALL[0]));
    }

    #[test]
    fn an_active_point_fires_when_the_decision_says_so() {
        let point = Point::ALL[0];
        let mut calls = 0;
        let armed = arm(
            None,
            &[point],
            Box::new(move |_| {
                calls += 1;
                calls % 2 == 0
            }),
        );
        assert_eq!([fires(point), fires(point)], [false, true]);
        drop(armed);
        let _armed = arm(None, &[], Box::new(|_| true));
        assert!(!fires(point), "a point that is not active never fires");
    }
}
