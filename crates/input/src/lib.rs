//! Parses what people type and save, by one set of rules for the command line, for nodes and
//! for programs that use the client.
//!
//! Each function takes the text and returns the value, or says what was expected. Not its job:
//! to say where the text came from. The caller knows that.

mod address;
mod amount;
mod first_line;
mod text;
mod time;
mod variable;

pub use address::host_port;
pub use amount::{A_SIZE, A_SPAN, bytes, length, millis, size};
pub use first_line::first_line;
pub use text::{decode, is_utf16, without_mark};
pub use time::{LONGEST, duration, moment, span};
pub use variable::variable;
