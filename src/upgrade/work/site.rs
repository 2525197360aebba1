//! What the `command` of an upgrade finds out in a real cluster, besides the answers of the nodes.
//!
//! Effects: ZooKeeper, brokers, the releases on this machine, the control socket.

use std::collections::BTreeMap;

use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::host::bridge_version;
use crate::report::ask;
use crate::upgrade::kraft::proofs;
use crate::upgrade::settings::apply;
use crate::upgrade::settings::stored::Stored;

use super::command::Site;
use super::features::of_cluster;

pub struct RealSite<'a> {
    pub config: &'a Config,
    pub store: &'a Store,
}

impl Site for RealSite<'_> {
    fn have_documents_moved(&self) -> bool {
        self.store.has_moved()
    }

    fn bridge_version(&self) -> Option<String> {
        bridge_version(self.config)
    }

    async fn cluster_id(&self) -> Result<String, String> {
        proofs::cluster_id(self.config, REQUEST_TIMEOUT).await
    }

    async fn settings(&self) -> Result<Stored, String> {
        apply::read(self.config, CLUSTER_TIMEOUT).await
    }

    async fn features(&self) -> Result<BTreeMap<String, i16>, String> {
        of_cluster(self.config, CLUSTER_TIMEOUT).await
    }

    fn wake_supervisor(&self) {
        let _ = ask::read_documents(&self.config.paths.runtime_dir); // otherwise it reads them within 10 s
    }
}
