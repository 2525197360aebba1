//! The configuration as an operator sees it: rejected files with their whole error text, accepted files with the
//! resulting values, the default file, the reference page, and arbitrary bytes.
//!
//! `UPDATE=1` rewrites `rejects.txt` and the reference page. Read the difference like an operator who made a typing
//! error.

mod accepts;
mod any_bytes;
mod cases;
mod from_disk;
mod loopback;
mod members;
mod pages;
mod plugins;
mod rejects;
mod released;
mod secret_files;
mod secrets;
mod security;
