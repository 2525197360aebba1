//! The safety check as an operator sees it: hand-written views with the expected verdict, the order of a roll, and
//! properties of any view, any document and any bytes.
//!
//! `UPDATE=1` rewrites the sentences of the views, but never the expected codes. Read the difference like an operator
//! who is waiting for a reboot.

mod batches;
mod documents;
mod left;
mod orders;
mod properties;
mod rolls;
mod views;
mod written;
