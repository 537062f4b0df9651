//! Adapts a development cluster to the image.
//!
//! There the nodes take their settings from the environment too, and keep their data in the volume.
//! They listen on all addresses only if protected mode allows it, as it does with a password.

use std::{net::TcpListener, path::PathBuf};

use server::config::{Address, Config, Mark, Problem, Setting};

use super::ports::HOST;
use crate::{container, local, serve_arguments::ServeArguments};

/// The clients that can reach the nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exposure {
    /// Only those of this machine.
    Local,
    /// Only those within the container, because nothing protects the nodes.
    Withheld,
    /// Also those of the container's published ports.
    Published,
}

impl Exposure {
    /// Chooses the exposure of nodes that share these flags.
    pub(super) fn choose(common: &ServeArguments) -> Self {
        if !container::is_inside() {
            return Self::Local;
        }
        let open = Address::new(container::ALL_ADDRESSES, 1).to_string();
        match common.with_flags(vec![("bind", open)]).load(inherited) {
            Err(error) if matches!(error.problem(), Problem::UnprotectedClients { .. }) => {
                Self::Withheld
            }
            // The plan reports any other mistake.
            _ => Self::Published,
        }
    }

    /// Returns the address on which a node listens for this port.
    pub(super) fn listener(self, port: u16) -> Address {
        match self {
            Self::Local | Self::Withheld => Address::new(HOST, port),
            Self::Published => Address::new(container::ALL_ADDRESSES, port),
        }
    }

    /// Returns a line for the user, or nothing.
    pub(super) fn remark(self) -> &'static str {
        match self {
            Self::Local | Self::Published => "",
            Self::Withheld => {
                "Published ports do not reach these nodes, because they have no password: set QUORATE_REQUIREPASS.\n"
            }
        }
    }
}

/// Returns the value of a variable, if the nodes get it.
pub(super) fn inherited(variable: &str) -> Option<String> {
    let own = Config::marked(Mark::SetByDev);
    let mut own = own.flat_map(Setting::names).map(Setting::variable_of);
    let is_inherited = container::is_inside() && !own.any(|it| it == variable);
    local::variable(variable).filter(|_| is_inherited)
}

/// Returns the folder of the image's volume, or else the working directory.
pub(super) fn parent_directory() -> PathBuf {
    let volume = local::variable("QUORATE_DATA_DIR").filter(|_| container::is_inside());
    volume.map(PathBuf::from).unwrap_or_default()
}

/// Returns the image's client port and admin port, if they are free. The first node takes them, so
/// that the image's health check and the tools in the container find it.
pub(super) fn usual_ports() -> [Option<u16>; 2] {
    ["bind", "admin-bind"].map(|key| {
        let text =
            local::variable(&Setting::variable_of(key)).filter(|_| container::is_inside())?;
        let port = text.parse::<Address>().ok()?.port;
        TcpListener::bind((HOST, port)).is_ok().then_some(port)
    })
}
