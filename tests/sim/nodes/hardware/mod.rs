//! The machines: what their disks hold (`machine`, `log`), and how fast they write it (`disk`, `page_cache`).

pub mod disk;
pub mod log;
pub mod machine;
pub mod page_cache;
