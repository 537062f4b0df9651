//! The options that a replica sets with REPLCONF before it asks for a copy.

use kv::export::{Contents, Target};
use kv::number::parse_integer;

/// The longest host name, as in Redis.
const HOST_BYTES_MAX: usize = 255;

/// The facts that a client has given about itself.
#[derive(Debug, Default)]
pub(crate) struct Handshake {
    /// The address at which the replica serves clients.
    pub(super) host: Option<String>,
    pub(super) port: u16,
    /// It takes a copy that ends with a mark. Others need the length in advance.
    pub(super) has_eof: bool,
    /// It prefers PSYNC to SYNC.
    pub(crate) has_psync: bool,
    /// It wants no changes after the copy.
    pub(super) is_copy_only: bool,
    /// The newest format that it is known to load.
    pub(super) target: Option<Target>,
    omits_keys: bool,
    omits_libraries: bool,
}

impl Handshake {
    /// Sets an option. The error is the reply, in Redis's words.
    pub(crate) fn set(&mut self, name: &[u8], value: &[u8]) -> Result<(), String> {
        let text = String::from_utf8_lossy(value).to_ascii_lowercase();
        let number = |most| {
            let number = parse_integer(value).filter(|number| (0..=most).contains(number));
            number.ok_or_else(|| format!("ERR value is out of range, must be between 0 and {most}"))
        };
        match &name.to_ascii_lowercase()[..] {
            b"listening-port" => self.port = number(u16::MAX.into())? as u16,
            b"ip-address" => self.host = Some(host(value)?),
            b"capa" => match text.as_str() {
                "eof" => self.has_eof = true,
                "psync2" => self.has_psync = true,
                // Redis names no version, but only Redis 8 and later have this capability.
                "rdb-channel-repl" => self.target = Some(Target::Redis74),
                "quorate" => return Err("ERR a cluster cannot follow a node of Quorate".to_owned()),
                _ => {}
            },
            // Valkey 8 and later send this.
            b"version" => {
                let major = text.split('.').next().and_then(|it| it.parse::<u32>().ok());
                self.target = Some(match major.ok_or("ERR Unrecognized version format")? {
                    9.. => Target::Valkey9,
                    _ => Target::Redis72,
                });
            }
            b"rdb-only" => self.is_copy_only = number(1)? == 1,
            b"rdb-filter-only" => {
                if let Some(part) = text.split_whitespace().find(|part| *part != "functions") {
                    return Err(format!("ERR Unsupported rdb-filter-only option: {part}"));
                }
                (self.omits_keys, self.omits_libraries) = (true, text.trim().is_empty());
            }
            // These ask for nothing that a replica depends on.
            b"rdb-no-compress" | b"rdb-no-checksum" | b"set-cluster-node-id" => {}
            _ => {
                let name = String::from_utf8_lossy(name);
                return Err(format!("ERR Unrecognized REPLCONF option: {name}"));
            }
        }
        Ok(())
    }

    /// Returns the parts of the state that the copy holds.
    pub(super) fn contents(&self) -> Contents {
        Contents {
            has_keys: !self.omits_keys,
            has_libraries: !self.omits_libraries,
            stands_alone: self.is_copy_only,
        }
    }
}

/// Checks a host name, which INFO shows in a list of fields.
fn host(value: &[u8]) -> Result<String, String> {
    let is_plain = |byte: &u8| byte.is_ascii_graphic() && !b",=".contains(byte);
    match value.len() <= HOST_BYTES_MAX && value.iter().all(is_plain) {
        true => Ok(String::from_utf8_lossy(value).into_owned()),
        false => Err("ERR REPLCONF ip-address is not a host name or an address".to_owned()),
    }
}
