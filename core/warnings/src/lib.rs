//! The mistakes of applications and operators that a broker can see, and its record of them.
//!
//! Start with `table.rs`, which defines every warning. Topics and sessions report an [`Observation`]
//! as an effect, and the broker applies it to its one [`WarningLog`]. Nothing reads that log to make a
//! decision, so a warning cannot change a delivery.

mod advice;
mod log;
mod observation;
mod table;

pub use advice::Language;
pub use log::{Record, WarningLog};
pub use observation::{Client, Observation, Warning};
pub use table::{Code, Definition};
