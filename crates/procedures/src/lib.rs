//! The procedures with which an operator changes a running cluster.
//!
//! They reach nodes, the time and the operator only through a `Console`. The program `quorate` gives them sockets
//! and a terminal, and the simulator gives them its world. So both run the same decisions.
//!
//! A procedure keeps no state of its own, because the operator may end it at any step.
//!
//! | module | job |
//! |---|---|
//! | `console`, `outcome` | the inputs and the results of every procedure |
//! | `admin`, `survey`, `topology` | find the leader, and ask all nodes |
//! | `join`, `members` | add, replace and remove nodes |
//! | `regions` | `switchover`, `failover` and `rejoin` |
//! | `sharding` | `add-shard` and `remove-shard` |
//! | `finish_upgrade` | lets the feature level rise |
//!
//! This crate offers no names.

#[doc(hidden)]
pub mod admin;
#[doc(hidden)]
pub mod console;
#[doc(hidden)]
pub mod finish_upgrade;
#[doc(hidden)]
pub mod join;
#[doc(hidden)]
pub mod members;
#[doc(hidden)]
pub mod outcome;
#[doc(hidden)]
pub mod regions;
#[doc(hidden)]
pub mod sharding;
#[doc(hidden)]
pub mod survey;
#[doc(hidden)]
pub mod topology;
