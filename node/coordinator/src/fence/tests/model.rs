//! Explores every order of sends, timeouts, deliveries, coordinator changes and crashes.
//!
//! The network keeps the order within a connection, may delay it indefinitely, and never tells the
//! node that the client has closed it. A lost response is a timeout followed by the delivery.

use super::clients::*;
use super::coordinator::Coordinators;
use super::rules::{Gate, Proof, Rule, subject};
use crate::fence::{Guard, Stale};
use stateright::{Checker as _, Model, Property};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

const MAX_FAILOVERS: u8 = 1;

/// How often in a row a live client may be rejected while no new fault happens.
const MAX_REJECTIONS: u8 = 2;

const FENCED: &str = "a late request fences the running process";
const ENDED: &str = "a late request ends the next transaction";
const OPENED: &str = "a late request opens a transaction";
const ABORTED_OFFSET: &str = "an aborted offset is committed";
const OVERWRITTEN: &str = "a late commit overwrites a later one";
const STARVED: &str = "a live client is rejected again and again";
const COMPLETES: &str = "all calls complete";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Message {
    request: Request,
    epoch: u8,
    token: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct Process {
    /// The current call, and how many of its requests have succeeded.
    call: usize,
    succeeded: usize,
    connections: [Option<usize>; 2],
    epoch: u8,
    token: u64,
    rejections: u8,
    has_stopped: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct State {
    processes: Vec<Process>,
    /// The undelivered requests of each connection, in the order in which they were accepted.
    connections: Vec<Vec<Message>>,
    coordinators: Coordinators,
    gates: [Gate; 2],
    timeouts: u8,
    failovers: u8,
    violation: Option<&'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Action {
    /// A process connects before it needs to.
    Connect(usize),
    Send(usize),
    Timeout {
        process: usize,
        next_call: usize,
    },
    Deliver {
        connection: usize,
    },
    /// The coordinator moves away and back, or reloads. Its node keeps the connections.
    Failover(Role),
    PredecessorDies,
}

struct Network {
    library: Library,
    scenario: Scenario,
    rule: Rule,
    origin: Instant,
}

impl Network {
    fn accepted_at(&self, connection: usize) -> Instant {
        self.origin + Duration::from_secs(2 * connection as u64 + 1)
    }

    /// Returns a time after all existing connections, and before the next.
    fn now(&self, state: &State) -> Instant {
        self.accepted_at(state.connections.len()) - Duration::from_secs(1)
    }

    /// Returns the current call of a process, unless it has finished.
    fn call(&self, state: &State, index: usize) -> Option<Call> {
        let process = &state.processes[index];
        self.scenario.processes[index].get(process.call).copied().filter(|_| !process.has_stopped)
    }

    /// Returns the next request of a process, and the slot of its connection.
    fn next(&self, state: &State, index: usize) -> Option<(Request, usize)> {
        let request = self.call(state, index)?.requests[state.processes[index].succeeded];
        Some((request, self.library.slot(request)))
    }

    fn is_complete(&self, state: &State) -> bool {
        (0..state.processes.len()).all(|index| self.call(state, index).is_none())
    }

    fn connect(state: &mut State, index: usize, slot: usize) -> usize {
        *state.processes[index].connections[slot].get_or_insert_with(|| {
            state.connections.push(Vec::new());
            state.connections.len() - 1
        })
    }

    fn send(&self, state: &mut State, index: usize) -> Option<()> {
        let connection = Self::connect(state, index, self.next(state, index)?.1);
        let Process { succeeded, epoch, token, .. } = state.processes[index];
        let requests = self.call(state, index)?.requests[succeeded..].iter();
        let messages = requests.map(|&request| Message { request, epoch, token });
        state.connections[connection].extend(messages.take(self.library.max_in_flight()));
        Some(())
    }

    fn deliver(&self, state: &mut State, connection: usize) {
        let Message { request, epoch, token } = state.connections[connection].remove(0);
        let guard = match self.library {
            Library::Grpc => Guard::Token(token),
            _ => Guard::Connection(self.accepted_at(connection)),
        };
        let (now, succeeds) = (self.now(state), state.coordinators.accepts(request, epoch));
        let gate = &mut state.gates[request.role() as usize];
        let admitted = gate.admit(self.rule, (request, succeeds), guard, now);
        let token = gate.fence.token();
        let sender =
            state.processes.iter().position(|it| it.connections.contains(&Some(connection)));
        match admitted {
            Ok(()) if succeeds => self.execute(state, request, sender.is_none()),
            Err(Stale::Connection) if self.rule.closes => state.connections[connection].clear(),
            _ => {}
        }
        let Some(index) = sender else { return state.forget_rejections() };
        let requests = self.call(state, index).map_or(0, |call| call.requests.len());
        let process = &mut state.processes[index];
        let slot = &mut process.connections[self.library.slot(request)];
        if self.library == Library::Grpc {
            (process.token, *slot) = (token, None);
        }
        if admitted.is_err() {
            slot.take_if(|_| self.rule.closes || self.library.disconnects(request));
            process.rejections += 1;
            if process.rejections > MAX_REJECTIONS {
                state.violation = Some(STARVED);
            }
        } else if succeeds {
            (process.epoch, process.rejections) = (state.coordinators.epoch, 0);
            process.succeeded += 1;
            if process.succeeded == requests {
                (process.call, process.succeeded) = (process.call + 1, 0);
            }
        } else {
            (process.has_stopped, process.connections) = (true, [None; 2]);
        }
    }

    fn execute(&self, state: &mut State, request: Request, is_abandoned: bool) {
        let Coordinators { epoch, open, .. } = state.coordinators;
        let last_is_running =
            state.processes.last().is_some_and(|it| it.epoch == epoch && epoch > 0);
        match request {
            Request::Init | Request::Join if is_abandoned && last_is_running => {
                state.violation = Some(FENCED);
            }
            Request::End { transaction, .. } if open > Some(transaction) => {
                state.violation = Some(ENDED);
            }
            _ => {}
        }
        if state.coordinators.execute(request) && self.rule.fences_at_abort {
            let offsets = subject(Request::TxnOffsetCommit { partition: 0, offset: 0 });
            let now = self.now(state);
            state.gates[Role::Groups as usize].fence.record(&[offsets], Guard::None, now);
        }
    }

    /// Judges the state that the application leaves behind.
    fn outcome(&self, state: &State) -> Option<&'static str> {
        let (Coordinators { open, offsets, .. }, expected) =
            (state.coordinators, self.scenario.offsets);
        if !self.is_complete(state) {
            None
        } else if open.is_some() && state.processes.len() == 1 {
            Some(OPENED)
        } else if offsets[0] > expected[0] {
            Some(ABORTED_OFFSET)
        } else {
            (offsets != expected).then_some(OVERWRITTEN)
        }
    }
}

impl State {
    /// A new fault may cost each client further retries.
    fn forget_rejections(&mut self) {
        self.processes.iter_mut().for_each(|process| process.rejections = 0);
    }
}

impl Model for Network {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![State {
            processes: vec![Process::default(); self.scenario.processes.len()],
            connections: Vec::new(),
            coordinators: Coordinators::default(),
            gates: [Gate::new(None, 0), Gate::new(None, 0)],
            timeouts: 0,
            failovers: 0,
            violation: None,
        }]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        if state.violation.is_some() {
            return;
        }
        let first = &state.processes[0];
        for (index, process) in state.processes.iter().enumerate() {
            let Some((_, slot)) = self.next(state, index) else { continue };
            let connection = process.connections[slot];
            if connection.is_none() && index > 0 && self.library != Library::Grpc {
                actions.push(Action::Connect(index));
            }
            if connection.is_none_or(|it| state.connections[it].is_empty()) {
                if index == 0 || first.call > 0 || first.has_stopped {
                    actions.push(Action::Send(index));
                }
            } else if state.timeouts < self.scenario.max_timeouts {
                let fallback = self.call(state, index).and_then(|call| call.fallback);
                let calls = [process.call].into_iter().chain(fallback);
                actions
                    .extend(calls.map(|next_call| Action::Timeout { process: index, next_call }));
            }
        }
        let busy = (0..state.connections.len()).filter(|it| !state.connections[*it].is_empty());
        actions.extend(busy.map(|connection| Action::Deliver { connection }));
        if state.failovers < MAX_FAILOVERS {
            let roles = [Role::Transactions, Role::Groups].into_iter();
            actions.extend(roles.filter(|role| self.scenario.uses(*role)).map(Action::Failover));
        }
        if state.processes.len() > 1 && first.call == 0 && !first.has_stopped {
            actions.push(Action::PredecessorDies);
        }
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut state = state.clone();
        match action {
            Action::Connect(index) => {
                let slot = self.next(&state, index)?.1;
                Self::connect(&mut state, index, slot);
            }
            Action::Send(index) => self.send(&mut state, index)?,
            Action::Timeout { process: index, next_call } => {
                let slot = self.next(&state, index)?.1;
                let process = &mut state.processes[index];
                process.connections[slot] = None;
                process.call = next_call;
                state.timeouts += 1;
                state.forget_rejections();
            }
            Action::Deliver { connection } => self.deliver(&mut state, connection),
            Action::Failover(role) => {
                let since = Some(self.now(&state)).filter(|_| self.rule.fences_at_failover);
                state.failovers += 1;
                let random = 1_000 * u64::from(state.failovers);
                state.gates[role as usize] = Gate::new(since, random);
                state.forget_rejections();
            }
            Action::PredecessorDies => {
                state.processes[0] = Process { has_stopped: true, ..Process::default() };
            }
        }
        state.violation = state.violation.or(self.outcome(&state));
        Some(state)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        macro_rules! never {
            ($($violation:ident),*) => {
                vec![
                    Property::sometimes(COMPLETES, Self::is_complete),
                    $(Property::always($violation, |_, state: &State| state.violation != Some($violation))),*
                ]
            };
        }
        never!(FENCED, ENDED, OPENED, ABORTED_OFFSET, OVERWRITTEN, STARVED)
    }
}

/// Returns the violations that are reachable, and prints a path to each.
fn violations(library: Library, scenario: Scenario, rule: Rule) -> BTreeSet<&'static str> {
    let network = Network { library, scenario, rule, origin: Instant::now() };
    let checker = network.checker().spawn_bfs().join();
    eprintln!("{library:?}: {} states", checker.unique_state_count());
    let mut found = checker.discoveries();
    assert!(found.remove(COMPLETES).is_some());
    let report = |(violation, path): (_, stateright::Path<_, _>)| {
        eprintln!("{violation}: {:?}", path.into_actions());
        violation
    };
    found.into_iter().map(report).collect()
}

#[track_caller]
fn assert_finds(violation: &str, library: Library, scenario: Scenario, rule: Rule) {
    assert!(violations(library, scenario, rule).contains(violation), "not found: {violation}");
}

#[test]
fn the_fence_stops_late_kafka_requests_and_starves_nobody() {
    let scenarios = [
        ABORT_THEN_COMMIT,
        ONE_TRANSACTION,
        TWO_COMMITS,
        BUSY_PREDECESSOR,
        STANDBY_PRODUCER,
        STANDBY_MEMBER,
    ];
    for scenario in scenarios {
        for library in [Library::Java, Library::Librdkafka] {
            assert_eq!(violations(library, scenario, Rule::PRODUCTION), [].into(), "{scenario:?}");
        }
    }
}

/// The other requests of a gRPC transaction have an epoch of their own.
#[test]
fn tokens_stop_late_grpc_requests() {
    let unfenced = Rule { covers: |_| false, ..Rule::PRODUCTION };
    for (scenario, violation) in [(TWO_COMMITS, OVERWRITTEN), (STANDBY_PRODUCER, FENCED)] {
        assert_eq!(violations(Library::Grpc, scenario, Rule::PRODUCTION), [].into());
        assert_finds(violation, Library::Grpc, scenario, unfenced);
    }
}

#[test]
fn rejecting_once_commits_an_aborted_offset() {
    assert_finds(ABORTED_OFFSET, Library::Librdkafka, ABORT_THEN_COMMIT, Rule::REJECT_ONCE);
}

#[test]
fn rejecting_once_admits_a_pipelined_request() {
    assert_finds(OPENED, Library::Librdkafka, ONE_TRANSACTION, Rule::REJECT_ONCE);
}

#[test]
fn rejecting_once_lets_a_dead_predecessor_fence_a_standby() {
    for scenario in [STANDBY_PRODUCER, STANDBY_MEMBER] {
        assert_finds(FENCED, Library::Java, scenario, Rule::REJECT_ONCE);
    }
}

#[test]
fn requiring_consecutive_requests_starves_a_successor() {
    let rule = Rule { proof: Proof::ConsecutiveRequests, ..Rule::REJECT_ONCE };
    assert_finds(STARVED, Library::Java, BUSY_PREDECESSOR, rule);
    assert!(!violations(Library::Java, BUSY_PREDECESSOR, Rule::REJECT_ONCE).contains(STARVED));
}

#[test]
fn every_kind_of_request_needs_the_fence() {
    let only = |covers| Rule { covers, ..Rule::PRODUCTION };
    let cases = [
        (FENCED, ONE_TRANSACTION, only(|it| it != Request::Init)),
        (FENCED, TWO_COMMITS, only(|it| it != Request::Join)),
        (OPENED, ONE_TRANSACTION, only(|it| !matches!(it, Request::Add { .. }))),
        (ENDED, ABORT_THEN_COMMIT, only(|it| !matches!(it, Request::End { .. }))),
        (OVERWRITTEN, ABORT_THEN_COMMIT, only(|it| !matches!(it, Request::TxnOffsetCommit { .. }))),
        (OVERWRITTEN, TWO_COMMITS, Rule::REJECT_ONCE),
    ];
    for (violation, scenario, rule) in cases {
        assert_finds(violation, Library::Librdkafka, scenario, rule);
    }
}

#[test]
fn every_part_of_the_rule_is_needed() {
    let rule = Rule::PRODUCTION;
    let cases = [
        (ABORTED_OFFSET, ABORT_THEN_COMMIT, Rule { fences_at_abort: false, ..rule }),
        (OVERWRITTEN, TWO_COMMITS, Rule { fences_at_failover: false, ..rule }),
        (STARVED, ONE_TRANSACTION, Rule { closes: false, ..rule }),
    ];
    for (violation, scenario, rule) in cases {
        assert_finds(violation, Library::Librdkafka, scenario, rule);
    }
}

/// No coordinator can tell this request from the first one of a new transaction.
#[test]
fn a_late_request_that_nothing_follows_opens_a_transaction() {
    assert_eq!(violations(Library::Java, SILENT_ABORT, Rule::PRODUCTION), [OPENED].into());
    let without_timeouts = Scenario { max_timeouts: 0, ..SILENT_ABORT };
    assert_eq!(violations(Library::Java, without_timeouts, Rule::PRODUCTION), [].into());
}
