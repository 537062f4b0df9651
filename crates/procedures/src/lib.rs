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

pub mod admin;
pub mod console;
pub mod finish_upgrade;
pub mod join;
pub mod members;
pub mod outcome;
pub mod regions;
pub mod sharding;
pub mod survey;
pub mod topology;
