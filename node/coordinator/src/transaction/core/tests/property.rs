//! Any sequence of actions of producers that compete for two transactional ids, with answers
//! lost, requests late, and coordinators that take over.

use super::world::{Client, TIMEOUT_MS, World};
use crate::transaction::core::{Producer, TransactionError};
use proptest::prelude::*;

#[derive(Clone, Debug)]
enum Act {
    Init(usize),
    Produce(usize, u32),
    End(usize, bool),
    EndUnheard(usize, bool, bool),
    DeliverDelayed(usize),
    Mark(usize),
    MarkAgain(usize),
    Pass(u64),
    TakeOver,
}

const CLIENTS: usize = 5;

fn acts() -> impl Strategy<Value = Act> {
    let client = 0..CLIENTS;
    prop_oneof![
        3 => client.clone().prop_map(Act::Init),
        8 => (client.clone(), 0_u32..3).prop_map(|(c, partition)| Act::Produce(c, partition)),
        4 => (client.clone(), any::<bool>()).prop_map(|(c, commit)| Act::End(c, commit)),
        2 => (client, any::<bool>(), any::<bool>())
            .prop_map(|(c, commit, arrives)| Act::EndUnheard(c, commit, arrives)),
        2 => any::<usize>().prop_map(Act::DeliverDelayed),
        8 => any::<usize>().prop_map(Act::Mark),
        2 => any::<usize>().prop_map(Act::MarkAgain),
        1 => (0..u64::from(TIMEOUT_MS) * 2).prop_map(Act::Pass),
        1 => Just(Act::TakeOver),
    ]
}

/// Three producers of one id, two of another; two do not take a new epoch each time.
fn clients() -> Vec<Client> {
    let client = |number: usize| Client {
        id: format!("id-{}", number % 2).into(),
        bumps: number > 1,
        producer: None,
        expected: None,
        open: None,
        unanswered: None,
    };
    (0..CLIENTS).map(client).collect()
}

fn act(world: &mut World, act: &Act) {
    let is_ready = |world: &World, client: usize| world.clients[client].producer.is_some();
    let (client, done) = match *act {
        Act::Init(client) => (client, world.init(client).map(drop)),
        // It waits for its answer.
        Act::Produce(client, _) if world.clients[client].unanswered.is_some() => return,
        Act::Produce(client, index) if is_ready(world, client) => {
            (client, world.produce(client, index))
        }
        // Clients end only what has begun.
        Act::End(client, commit) if world.clients[client].open.is_some() => {
            (client, world.end(client, commit))
        }
        Act::EndUnheard(client, commit, arrives) if world.clients[client].open.is_some() => {
            return world.end_unheard(client, commit, arrives);
        }
        Act::Produce(..) | Act::End(..) | Act::EndUnheard(..) => return,
        Act::DeliverDelayed(which) => return world.deliver_delayed(which),
        Act::Mark(which) => return world.mark(which),
        Act::MarkAgain(which) => return world.mark_again(which),
        Act::Pass(ms) => return world.pass(ms),
        Act::TakeOver => return world.take_over(),
    };
    match done {
        Ok(()) | Err(TransactionError::Concurrent) => {}
        Err(TransactionError::Fenced | TransactionError::UnknownProducer) => {
            // It gives up, and its program is started again.
            let client = &mut world.clients[client];
            *client = Client {
                producer: None,
                expected: None,
                open: None,
                unanswered: None,
                ..client.clone()
            };
        }
        Err(TransactionError::TimedOut) => {
            let client = &mut world.clients[client];
            (client.expected, client.producer) = (client.producer, None);
            (client.open, client.unanswered) = (None, None);
        }
        Err(error) => panic!("{error:?} after {act:?}"),
    }
}

proptest! {
    #[test]
    fn all_or_nothing(
        acts in prop::collection::vec(acts(), 1..150),
        begins_late in any::<bool>(),
    ) {
        let mut world = World::new(clients());
        if begins_late {
            // Epochs soon run out.
            for client in 0..2 {
                world.init(client).expect("a producer");
                let id = world.clients[client].id.clone();
                let mut known = world.transactions.get(&id).expect("it has begun").clone();
                known.producer = Producer { epoch: i16::MAX - 4, ..known.producer };
                world.clients[client].producer = Some(known.producer);
                world.write(Some(known.of(&id)));
            }
        }
        for one in &acts {
            act(&mut world, one);
            world.check();
        }
        world.calm_down();
        world.check();
        world.take_over();
    }
}
