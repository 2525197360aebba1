//! An upgrade that waits for an operator, beside a change of `apply`.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kafka_node_core::apply::document::{ApplyDoc, Change};
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::cluster::documents::error::DocumentError;
use kafka_node_core::cluster::documents::presence::OnlineNode;
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::cluster::documents::workflow::Workflow;
use kafka_node_core::model::{Moment, NodeName, WorkTask};
use kafka_node_core::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node_core::upgrade::stages::release_check::CheckAnswer;
use kafka_node_core::workflow::worker::{Outcome, Turn, Worker, work};
use kafka_node_core::workflow::{Documents, exclusion};

use super::choices::waiting_for_resume;

#[derive(Default)]
struct Stored(RefCell<BTreeMap<&'static str, String>>);

impl Stored {
    fn set(&self, upgrade: Upgrade) {
        self.0.borrow_mut().insert(UpgradeDoc::PATH, UpgradeDoc { check: None, upgrade: Some(upgrade) }.render());
    }

    fn begins_change(&self) -> bool {
        let mut flow =
            Workflow::new(vec![Stage::Reload { nodes: vec!["n1".to_owned()], servers: None, adjusts: None }]);
        flow.start("c1", "ada", "");
        let (fingerprint, workers, moving, parts) = Default::default();
        let change = Change { flow, fingerprint, throttle: 1, workers, beat: 0, moving, rests: false, parts };
        let start = |_: &ApplyDoc| Ok(Some(ApplyDoc { change: Some(change.clone()), ..ApplyDoc::default() }));
        at_once(exclusion::begin::<ApplyDoc, UpgradeDoc>(self, "c1", start)).is_ok()
    }

    fn begins_last_step(&self) -> bool {
        let mut worker = Rounds(0);
        let _ = at_once(work::<_, ApplyDoc>(self, &NodeName::new("n1"), None, &mut worker));
        worker.0 > 0
    }
}

impl Documents for Stored {
    async fn read<P: Procedure>(&self) -> Result<P, DocumentError> {
        Ok(P::parse(self.0.borrow().get(P::PATH).map_or(&[], |text| text.as_bytes())).expect("a document"))
    }

    async fn read_with_roll<P: Procedure>(&self) -> Result<(P, Option<RollDoc>), DocumentError> {
        Ok((self.read().await?, None))
    }

    async fn edit<P: Procedure>(&self, change: impl Fn(&P) -> Result<P, String>) -> Result<P, DocumentError> {
        let after = change(&self.read().await?).map_err(DocumentError::Refused)?;
        self.0.borrow_mut().insert(P::PATH, after.render());
        Ok(after)
    }

    async fn edit_roll(&self, _: impl Fn(Option<&RollDoc>) -> Result<RollDoc, String>) -> Result<(), DocumentError> {
        panic!("nothing restarts")
    }

    async fn online(&self) -> Result<Vec<OnlineNode>, DocumentError> {
        Ok(Vec::new())
    }

    async fn pause(&self, _: Duration) {}

    fn now(&self) -> Moment {
        Moment::default()
    }

    fn new_id(&self) -> String {
        "id".to_owned()
    }

    fn wall_clock(&self) -> String {
        String::new()
    }
}

/// Counts the rounds of the upgrade.
struct Rounds(u32);

impl Worker for Rounds {
    type Doc = UpgradeDoc;

    async fn answer(&mut self, _: &UpgradeDoc) -> Result<CheckAnswer, String> {
        panic!("no command asks")
    }

    fn is_for_all(&self, _: &UpgradeDoc, _: Option<&RollDoc>, _: &WorkTask) -> bool {
        true
    }

    async fn round(
        &mut self,
        _: &UpgradeDoc,
        _: Option<&RollDoc>,
        _: &WorkTask,
        _: &mut Outcome,
    ) -> Result<Turn, String> {
        self.0 += 1;
        Ok(Turn::Obsolete)
    }
}

fn at_once<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(result) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else { panic!("it waits") };
    result
}

#[test]
fn a_change_begins_while_the_upgrade_waits_and_then_holds_back_its_last_step() {
    let stored = Stored::default();
    stored.set(waiting_for_resume());
    assert!(stored.begins_change());
    stored.set(waiting_for_resume().resume(true));
    assert!(!stored.begins_last_step());
    let obstacle = at_once(stored.read::<UpgradeDoc>()).ok().and_then(|doc| doc.upgrade?.flow.obstacle);
    assert!(obstacle.is_some_and(|it| it.reason.contains("kafka-node apply")));
}

#[test]
fn no_change_begins_after_the_resume() {
    let stored = Stored::default();
    stored.set(waiting_for_resume().resume(true));
    assert!(!stored.begins_change());
    assert!(stored.begins_last_step());
}
