//! The rules of the continuous archive, sans-IO: its objects, its uploads, and what a restore needs.
//!
//! An archive holds *snapshots*, which are ordinary backup files, and *segments* of the committed log.
//! They form *timelines*. A timeline begins with a snapshot, and its segments continue that without a
//! hole. A cluster that cannot continue its timeline begins a new one, under a random number.
//!
//! # Why writers need no lock
//! An object's name holds its cluster, its timeline, its positions and its checksum. So two writers never
//! put different bytes under one name. Two nodes of one cluster may upload overlapping segments, but these
//! hold committed entries, which are equal. A cluster deletes only its own objects.
//!
//! # What goes where
//!
//! A module uses only those below it in this table. `FORMAT.md` describes the stored bytes.
//!
//! | module | job |
//! |---|---|
//! | `uploader/` | decides what a node uploads, lists and deletes, and when |
//! | `retention` | finds the objects that no restore needs |
//! | `plan` | chooses the objects for a restore |
//! | `catalog` | orders a listing into timelines, and finds the ranges that can be restored |
//! | `segment` | encodes and decodes segments |
//! | `name` | the names of objects |

mod catalog;
mod name;
mod plan;
mod retention;
mod segment;
mod uploader;

pub use catalog::{Catalog, Object, Span, Timeline};
pub use name::{Kind, Name, Origin, Position, TimelineId};
pub use plan::{Plan, PlanError, Point};
pub use segment::{Check, Segment, SegmentError};
pub use uploader::{
    Config, Counters, Done, Failure, Gap, Job, Listing, Needs, Request, RequestId, Role,
    SEGMENTS_IN_FLIGHT_MAX, State, Status, Survey, Uploader, View, is_archive_read,
};
