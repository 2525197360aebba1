//! One machine: what its disk stores, what its supervisor has loaded, and with which settings its JVMs run.

use kafka_node_core::config::security::{SecurityPhase, StoredPhase};
use kafka_node_core::model::Role;

use super::jvm::Authority;
use super::settings::{Files, Settings};

#[derive(Clone, Debug, PartialEq)]
pub struct Machine {
    node: usize,
    pub stored: StoredPhase,
    pub bundle: Authority,
    /// `None` while its supervisor is down.
    pub loaded: Option<Settings>,
    pub boots_at: u64,
    /// Counts the exits of its supervisor. No child process outlives one.
    pub boots: u32,
    pub services: Vec<Service>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Service {
    pub role: Role,
    pub running: Option<Settings>,
    pub is_ready: bool,
    /// It starts, or becomes ready, no earlier than this.
    pub busy_until: u64,
    /// Its record in `state_dir`.
    pub last_ready: Option<Settings>,
    /// The files with which it has failed since.
    pub failed_with: Option<Files>,
    /// It has been ready without an old port.
    pub was_closed: bool,
}

impl Machine {
    /// A machine with an empty disk, which is off.
    pub fn new(node: usize, files: Files) -> Machine {
        let service = |role| Service {
            role,
            running: None,
            is_ready: false,
            busy_until: 0,
            last_ready: None,
            failed_with: None,
            was_closed: false,
        };
        let (stored, bundle) = Default::default();
        let roles = Settings::new(node, files, SecurityPhase::Open, bundle).roles();
        let services = roles.into_iter().map(service).collect();
        Machine { node, stored, bundle, loaded: None, boots_at: 0, boots: 0, services }
    }

    /// What a start or a reload of its supervisor would load.
    pub fn on_disk(&self, files: Files) -> Settings {
        Settings::new(self.node, files, self.stored.for_loading(files.enabled).unwrap_or_default(), self.bundle)
    }

    /// Its supervisor starts or reloads. The JVMs keep running.
    pub fn load(&mut self, files: Files) {
        let loaded = self.on_disk(files);
        self.loaded = Some(loaded);
        for service in &mut self.services {
            service.failed_with.take_if(|failed| *failed != files);
            service.keep_record(loaded);
        }
    }

    pub fn stop_supervisor(&mut self, until: u64) {
        self.loaded = None;
        self.boots_at = until;
        self.boots += 1;
    }

    pub fn switch_off(&mut self, until: u64) {
        self.stop_supervisor(until);
        self.services.iter_mut().for_each(|service| service.stop(until));
    }

    pub fn is_healthy(&self) -> bool {
        self.loaded.is_some() && self.services.iter().all(|service| service.is_ready)
    }

    /// The JVM with the quorum member, if the node has one.
    pub fn member(&self) -> &Service {
        &self.services[0]
    }

    pub fn broker(&self) -> &Service {
        self.services.last().expect("a broker")
    }

    pub fn running(&self) -> Vec<(Role, Settings)> {
        self.services.iter().filter_map(|service| Some((service.role, service.running?))).collect()
    }

    /// The settings with which `service` runs, would start after a crash, and would start after a reboot.
    pub fn possible(&self, service: &Service, files: Files) -> impl Iterator<Item = Settings> {
        let after_crash = self.loaded.map(|loaded| service.next_start(loaded));
        let after_reboot = service.next_start(self.on_disk(files));
        service.running.into_iter().chain(after_crash).chain([after_reboot])
    }
}

impl Service {
    pub fn stop(&mut self, until: u64) {
        self.running = None;
        self.is_ready = false;
        self.busy_until = until;
    }

    /// The phase to which it would go back, if it failed to start with the `loaded` settings.
    pub fn former_phase(&self, loaded: Settings) -> Option<SecurityPhase> {
        let last = self.last_ready?;
        (last.files == loaded.files && last.phase != loaded.phase).then_some(last.phase)
    }

    pub fn next_start(&self, loaded: Settings) -> Settings {
        match self.former_phase(loaded) {
            Some(former) if self.failed_with == Some(loaded.files) => loaded.in_phase(former),
            Some(_) | None => loaded,
        }
    }

    /// A supervisor records only settings that it has `loaded` itself.
    pub fn keep_record(&mut self, loaded: Settings) {
        if self.is_ready && self.running.is_some_and(|running| !running.differ_from(loaded, self.role)) {
            self.last_ready = Some(loaded);
            self.failed_with = None;
        }
    }
}
