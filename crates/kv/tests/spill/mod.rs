//! Data in bales: it behaves as data in memory does, and few commands wait for its disk.

mod backlogs;
mod faults;
mod full;
mod indexes;
mod loads;
mod memory;
mod node;
mod reads;
mod rows;
mod space;
mod stalls;
mod values;
