//! A bed whose nodes can lose their page cache: the directory of each is XFS on a loop device.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use tempfile::NamedTempFile;

use super::super::sick_broker::run;
use crate::cluster::bed::{Bed, signal};

/// The image is sparse.
const SIZE: u64 = 4 << 30;

/// The fields are dropped in this order, so the processes end before their disks.
pub struct Site {
    pub bed: Bed,
    disks: Vec<Disk>,
}

struct Disk {
    mount: PathBuf,
    image: NamedTempFile,
}

impl Site {
    pub fn of(bed: Bed) -> Site {
        let disks = bed.nodes().map(|n| Disk::replacing(bed.node_dir(n))).collect();
        Site { bed, disks }
    }

    /// These nodes lose their power at the same moment. Their disks keep only what was synced.
    pub fn cut_power(&mut self, nodes: &[usize]) {
        let family = |bed: &Bed, n: &usize| [vec![bed.supervisor(*n)], bed.children(*n)].concat();
        nodes.iter().flat_map(|n| family(&self.bed, n)).for_each(|pid| signal(pid, Signal::SIGSTOP));
        nodes.iter().for_each(|n| self.disks[n - 1].shut_down());
        self.bed.kill(nodes, None);
        for n in nodes {
            self.disks[n - 1].mount_again();
            self.bed.empty_runtime_dir(*n);
        }
    }
}

impl Disk {
    /// It gets the empty directories of `mount`.
    fn replacing(mount: PathBuf) -> Disk {
        let names = Vec::from_iter(fs::read_dir(&mount).expect("a node").flatten().map(|it| it.path()));
        let disk = Disk { mount, image: new_image() };
        disk.image.as_file().set_len(SIZE).expect("a size");
        run(Command::new("mkfs.xfs").args(["-q", "-f"]).arg(disk.image.path()));
        disk.attach();
        names.iter().for_each(|path| fs::create_dir(path).expect("a directory"));
        run(Command::new("sync").arg("--file-system").arg(&disk.mount));
        disk
    }

    fn attach(&self) {
        run(Command::new("mount").args(["-o", "loop,nouuid"]).arg(self.image.path()).arg(&self.mount));
    }

    fn shut_down(&self) {
        let device = |path: &Path| fs::metadata(path).expect("a directory").dev();
        assert_ne!(device(&self.mount), device(&self.mount.join("..")), "this is the machine's own file system");
        run(Command::new("xfs_io").args(["-x", "-c", "shutdown"]).arg(&self.mount));
    }

    /// It mounts a copy, because a namespace of another test can keep the dead file system and its device alive.
    fn mount_again(&mut self) {
        let copy = new_image();
        run(Command::new("cp").arg("--sparse=always").arg(self.image.path()).arg(copy.path()));
        run(Command::new("umount").arg("--lazy").arg(&self.mount));
        self.image = copy;
        self.attach();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.mount).status();
        // The bed could not remove its directory, which had the mount points.
        let _ = self.mount.parent().map(fs::remove_dir_all);
    }
}

fn new_image() -> NamedTempFile {
    NamedTempFile::new_in("/dev/shm").expect("an image")
}
