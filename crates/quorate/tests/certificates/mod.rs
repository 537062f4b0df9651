//! The renewal of certificates, and the change of their authority.

mod change;
mod folder;
mod renewal;
mod site;
