//! The configuration as an operator sees it: rejected files with their whole error text, accepted files with the resulting values, the default file,
//! the reference page, and arbitrary bytes.
//!
//! `UPDATE=1` rewrites `rejects.txt` and the reference page. Read the difference like an operator who made a typing error.

#[path = "config/accepts.rs"]
mod accepts;
#[path = "config/any_bytes.rs"]
mod any_bytes;
#[path = "config/cases.rs"]
mod cases;
#[path = "config/from_disk.rs"]
mod from_disk;
#[path = "config/loopback.rs"]
mod loopback;
#[path = "config/pages.rs"]
mod pages;
#[path = "config/rejects.rs"]
mod rejects;
#[path = "config/released.rs"]
mod released;
#[path = "config/secret_files.rs"]
mod secret_files;
#[path = "config/secrets.rs"]
mod secrets;
