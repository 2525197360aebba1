//! Which of several writes to the shared topic counts.

pub mod claims;
