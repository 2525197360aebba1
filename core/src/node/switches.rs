//! Tells the supervisor whether its watchdog is off, from the configuration, the commands and the switch of the cluster.
//!
//! A change takes effect at once, whatever the disk does.

use std::time::Duration;

use crate::cluster::store::REQUEST_TIMEOUT;
use crate::model::{
    Automatic, Modes, Moment, Notice, OffScope, SharedState, SwitchChange, Switches, WatchdogOff, date_and_time,
    since_1970,
};
use crate::supervisor::{Action, Event};

use super::messages::{Now, Output};
use super::wiring::Node;

#[derive(Debug)]
pub(super) struct SwitchState {
    pub(super) current: Switches,
    saved: Switches,
    /// The switch that the supervisor knows.
    announced: Option<WatchdogOff>,
    announced_modes: Modes,
    /// The read of the shared documents that began last, unless a command has changed the switch of the cluster since:
    /// then its result is outdated.
    current_read: Option<u64>,
    /// The switch that a command is removing from the cluster, and since when. The command tells this node before and
    /// after its write, and a read in between still finds the switch.
    in_removal: Option<(WatchdogOff, Moment)>,
}

impl SwitchState {
    pub(super) fn new(saved: Switches, is_enabled: bool, now: Now) -> SwitchState {
        let mut current = saved.clone();
        current.configure(is_enabled, &wall_clock(now));
        SwitchState {
            current,
            saved,
            announced: None,
            announced_modes: Modes::default(),
            current_read: None,
            in_removal: None,
        }
    }

    /// The read `ask` begins. Returns this node's own switch, which it publishes.
    pub(super) fn begin_read(&mut self, ask: u64) -> Option<WatchdogOff> {
        self.current_read = Some(ask);
        self.current.all_off().into_iter().find(|off| off.scope != OffScope::Cluster)
    }

    /// Follows the switch of the cluster, as the read `ask` has found it.
    pub(super) fn follow_cluster(&mut self, now: Now, ask: u64, shared: &SharedState) {
        let (read, actions) = match shared.are_switches_unsigned {
            true => self.current.only_added(shared.watchdog_off.as_deref(), &shared.actions_off),
            false => (shared.watchdog_off.as_deref().cloned(), shared.actions_off.clone()),
        };
        self.current.follow_actions_of_cluster(&actions, &wall_clock(now));
        let read = read.as_ref();
        let is_in_removal = self
            .in_removal
            .as_ref()
            .is_some_and(|(off, since)| read == Some(off) && now.moment.since(*since) < REQUEST_TIMEOUT);
        if self.current_read == Some(ask) && !is_in_removal {
            self.current.follow_cluster(read.cloned(), &wall_clock(now));
        }
    }

    /// When a command has last switched the brake off, since 1970, if it still is.
    pub(super) fn brake_switched_off_at(&self) -> Option<Duration> {
        let of_watchdog = self.current.all_off().into_iter().filter(|off| off.scope != OffScope::Configuration);
        let of_brake = self.switches_of(Automatic::Brake).cloned();
        of_watchdog.chain(of_brake).filter_map(|off| since_1970(&off.since)).max()
    }

    /// Those of `kafka-node actions report`.
    pub(super) fn switches_of(&self, action: Automatic) -> impl Iterator<Item = &WatchdogOff> {
        self.current.of_actions().filter(move |it| it.action == action.describe().name).map(|it| &it.off)
    }
}

impl Node {
    /// Stores the switches that have changed or expired, and tells the supervisor.
    pub(super) fn follow_switches(&mut self, now: Now) {
        let switches = &mut self.switches;
        if switches.current.can_expire() {
            switches.current.expire(&wall_clock(now));
        }
        if switches.current != switches.saved {
            // A clock that jumps ahead ends a switch early, and only this entry shows that.
            let expired = switches.saved.of_actions().filter(|it| it.off.has_expired(&wall_clock(now)));
            let actions = Vec::from_iter(expired.map(|it| it.action.clone()));
            if !actions.is_empty() {
                self.outputs.push_back(Output::Action(Action::Announce(Notice::ReportExpired { actions })));
            }
            switches.saved.clone_from(&switches.current);
            self.outputs.push_back(Output::SaveSwitches(Box::new(switches.current.clone())));
        }
        let off = switches.current.all_off().into_iter().next();
        if off != switches.announced {
            switches.announced.clone_from(&off);
            self.supervisor.handle_event(now.moment, Event::Watchdog { off });
        }
        let modes = switches.current.modes();
        if modes != switches.announced_modes {
            switches.announced_modes.clone_from(&modes);
            self.supervisor.handle_event(now.moment, Event::Modes(modes));
            // The other nodes must learn at once that finish-upgrade only reports here.
            self.supervisor.read_documents(now.moment);
            self.has_changed = true;
        }
    }

    /// The switches are stored even if they are the same as before: the command waits for that write.
    pub(super) fn change_switch(&mut self, now: Moment, change: SwitchChange) {
        let switches = &mut self.switches;
        match change {
            SwitchChange::ClusterOn => {
                let known = switches.current.all_off().into_iter().find(|off| off.scope == OffScope::Cluster);
                switches.current_read = None;
                switches.in_removal = known.map(|off| (off, now));
            }
            SwitchChange::ClusterOff(_) => {
                switches.current_read = None;
                switches.in_removal = None;
            }
            SwitchChange::NodeOff(_) | SwitchChange::NodeOn | SwitchChange::ClusterRequested(_) => {}
            SwitchChange::Report(_) | SwitchChange::Act(_) => {}
        }
        switches.current.apply(change);
        switches.saved.clone_from(&switches.current);
        self.outputs.push_back(Output::SaveSwitches(Box::new(switches.current.clone())));
    }
}

fn wall_clock(now: Now) -> String {
    format!("{}Z", date_and_time(now.since_1970.as_secs()))
}
