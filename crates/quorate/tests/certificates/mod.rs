//! The renewal of certificates, and the change of their authority.

mod folder;
