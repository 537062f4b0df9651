//! Size limits for requests and replies.

/// The most characters in a length header: those of `i64::MIN`.
///
/// Redis waits for 64 KiB, but a longer header can never be valid.
pub(crate) const HEADER_DIGITS_MAX: usize = 20;

/// Limits on one request.
///
/// An unauthenticated client gets just enough for `AUTH` and `HELLO`, so that it cannot exhaust
/// memory (CVE-2021-32675).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The most arguments of one multibulk request, the command's name included. The number of words of an
    /// inline request is bounded by its bytes alone, as in Redis.
    pub args_max: usize,
    /// The most bytes of one argument of a multibulk request.
    pub bulk_bytes_max: usize,
    /// The most bytes of an inline request before its line feed.
    pub inline_bytes_max: usize,
    /// True if the client has authenticated or need not. As in Redis, this selects the error text.
    pub authenticated: bool,
}

impl Limits {
    /// The limits of Redis 7.0 before authentication.
    pub const UNAUTHENTICATED: Limits = Limits {
        args_max: 10,
        bulk_bytes_max: 16 * 1024,
        inline_bytes_max: 64 * 1024,
        authenticated: false,
    };

    /// The normal limits: the argument count of Redis 7.0, and the default `proto-max-bulk-len`.
    pub const AUTHENTICATED: Limits = Limits {
        args_max: i32::MAX as usize,
        bulk_bytes_max: 512 * 1024 * 1024,
        inline_bytes_max: 64 * 1024,
        authenticated: true,
    };
}

/// Limits on one reply. They keep garbage from a proxy or a wrong port from exhausting memory or
/// the stack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplyLimits {
    /// The most bytes of one string.
    pub bulk_bytes_max: usize,
    /// The most bytes of one line: a simple string, an error, a number.
    pub line_bytes_max: usize,
    /// The deepest nesting of aggregates.
    pub depth_max: usize,
}

impl ReplyLimits {
    /// 512 MiB strings as the server's own limit, lines of 1 MiB, 32 levels.
    pub const DEFAULT: ReplyLimits = ReplyLimits {
        bulk_bytes_max: 512 * 1024 * 1024,
        line_bytes_max: 1024 * 1024,
        depth_max: 32,
    };
}

impl Default for ReplyLimits {
    fn default() -> Self {
        ReplyLimits::DEFAULT
    }
}
