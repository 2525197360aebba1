//! Three nodes that answer at once, a planner with a fixed plan, and an operator with a fixed answer. All of them write
//! into one transcript.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kafka_node_core::apply::begin::{Command, Planner};
use kafka_node_core::apply::conversation::{Operator, Options, Outcome, run};
use kafka_node_core::apply::document::{ApplyDoc, Change};
use kafka_node_core::apply::overridden::Overridden;
use kafka_node_core::apply::planning::{Planned, Request};
use kafka_node_core::apply::report::NodeReport;
use kafka_node_core::apply::watch::{Ending, Watch};
use kafka_node_core::cluster::documents::error::DocumentError;
use kafka_node_core::cluster::documents::presence::OnlineNode;
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::config::Config;
use kafka_node_core::model::{Moment, NodeName, Objection, ObjectionCode};
use kafka_node_core::workflow::setup::SetupPlan;
use kafka_node_core::workflow::{CommandError, Documents, LongWork};

use crate::builder::three_nodes;

pub struct Cluster {
    pub config: Config,
    pub planned: Planned,
    /// What each node answers, apart from its name and fingerprint.
    pub report: NodeReport,
    pub has_key: bool,
    pub agrees: bool,
    /// How the watched change ends.
    pub ending: Ending,
    /// The dynamic settings until the command has watched, and afterwards.
    pub overridden: [Overridden; 2],
    /// Another command stores this change while the question is open.
    pub rival: RefCell<Option<Change>>,
    /// The last one that the planner has got.
    pub request: RefCell<Option<Request>>,
    documents: RefCell<BTreeMap<&'static str, String>>,
    elapsed: Cell<Duration>,
    has_watched: Cell<bool>,
    transcript: RefCell<Vec<String>>,
}

impl Cluster {
    pub fn new(planned: Planned) -> Cluster {
        Cluster {
            config: three_nodes(),
            planned,
            report: NodeReport::default(),
            has_key: true,
            agrees: true,
            ending: Ending::Succeeded,
            overridden: Default::default(),
            rival: RefCell::default(),
            request: RefCell::default(),
            documents: RefCell::default(),
            elapsed: Cell::default(),
            has_watched: Cell::default(),
            transcript: RefCell::default(),
        }
    }

    pub fn store(&self, change: Change) {
        self.write(&ApplyDoc { change: Some(change), ..ApplyDoc::default() });
    }

    pub fn change(&self) -> Option<Change> {
        self.parse::<ApplyDoc>().change
    }

    /// Runs the command. Returns what it has printed, and in brackets what else it has done.
    pub fn apply(&self, options: &Options) -> Vec<String> {
        let before = self.change();
        let command = Command { config: &self.config, documents: self, planner: self, by: "ada".to_owned() };
        let polled = pin!(run(&command, options, self)).poll(&mut Context::from_waker(Waker::noop()));
        let Poll::Ready(outcome) = polled else { panic!("nothing waits") };
        if let Some(change) = self.change().filter(|change| Some(change) != before.as_ref()) {
            self.tell(&format!("[stored {} by {}]", change.flow.id, change.flow.by));
        }
        self.tell(&match outcome {
            Ok(Outcome::Ended(ending, summary)) => {
                let codes = summary.refusals.iter().map(|it| format!(" {}", it.code));
                format!("[{ending:?}{}]", String::from_iter(codes))
            }
            Ok(other) => format!("[{other:?}]"),
            Err(error) => format!("[error] {error}"),
        });
        self.transcript.take()
    }

    fn parse<P: Procedure>(&self) -> P {
        P::parse(self.documents.borrow().get(P::PATH).map_or(&[], |text| text.as_bytes())).expect("a document")
    }

    fn write<P: Procedure>(&self, doc: &P) {
        self.documents.borrow_mut().insert(P::PATH, doc.render());
    }
}

impl Documents for Cluster {
    async fn read<P: Procedure>(&self) -> Result<P, DocumentError> {
        Ok(self.parse())
    }

    async fn read_with_roll<P: Procedure>(&self) -> Result<(P, Option<RollDoc>), DocumentError> {
        Ok((self.parse(), None))
    }

    async fn edit<P: Procedure>(&self, change: impl Fn(&P) -> Result<P, String>) -> Result<P, DocumentError> {
        change(&self.parse()).map_err(DocumentError::Refused).inspect(|doc| self.write(doc))
    }

    async fn edit_roll(&self, _: impl Fn(Option<&RollDoc>) -> Result<RollDoc, String>) -> Result<(), DocumentError> {
        panic!("nothing restarts")
    }

    async fn online(&self) -> Result<Vec<OnlineNode>, DocumentError> {
        Ok(Vec::new())
    }

    async fn pause(&self, span: Duration) {
        self.elapsed.update(|elapsed| elapsed + span);
    }

    fn now(&self) -> Moment {
        Moment::default() + self.elapsed.get()
    }

    fn new_id(&self) -> String {
        "new".to_owned()
    }

    fn wall_clock(&self) -> String {
        String::new()
    }
}

impl Planner for Cluster {
    async fn plan(&self, request: &Request, _: Vec<NodeReport>, _: ApplyDoc) -> Result<Planned, Vec<Objection>> {
        self.request.replace(Some(request.clone()));
        Ok(self.planned.clone())
    }

    fn agrees_to(&self, _: &SetupPlan) -> bool {
        self.tell("[declines the setup]");
        false
    }

    /// All nodes answer the open question.
    fn wake_supervisor(&self) {
        let mut doc = self.parse::<ApplyDoc>();
        let Some(survey) = doc.survey.clone() else { return };
        for node in &self.config.nodes {
            let fingerprint = self.config.fingerprint.clone();
            let report = NodeReport { node: node.name.to_string(), fingerprint, ..self.report.clone() };
            doc = doc.with_answer(&survey.id, &report);
        }
        self.write(&doc);
    }

    fn tell(&self, text: &str) {
        self.transcript.borrow_mut().extend(text.lines().map(str::to_owned));
    }
}

impl Operator for Cluster {
    async fn require_key(&self) -> Result<(), CommandError> {
        if self.has_key { Ok(()) } else { Err(CommandError::unchanged(ObjectionCode::KeyMissing.because("no key"))) }
    }

    async fn overridden(&self) -> Overridden {
        self.overridden[usize::from(self.has_watched.get())].clone()
    }

    async fn lasting_overridden(&self) -> Overridden {
        self.overridden().await
    }

    fn warnings(&self, overridden: &Overridden) -> Vec<String> {
        overridden.properties.iter().map(|it| format!("warning: {}", it.text)).collect()
    }

    async fn batch_notes(&self, _: Vec<NodeName>) -> Vec<String> {
        Vec::new()
    }

    fn agrees(&self, question: &str) -> bool {
        self.tell(&format!("[asks] {question}"));
        if let Some(change) = self.rival.take() {
            self.store(change);
        }
        self.agrees
    }

    fn record(&self, change: &str) {
        self.tell(&format!("[history] {change}"));
    }

    async fn follow(&self, watch: Watch<'_>) -> Ending {
        let until = if watch.until_pause { " until a pause" } else { "" };
        self.tell(&format!("[watches {}{until}]", watch.id.expect("the id of a change")));
        self.has_watched.set(true);
        self.ending
    }
}
