//! Programs that a client starts, and that can be killed and paused by themselves: migration workers, masters in external mode,
//! and imports.
//!
//! Each runs on a machine of its own, which shares the links of its client.

use super::{SECOND, Simulation, World};
use crate::common::{
    endpoint::Endpoint,
    random::{Purpose, chance},
};
use futures::{FutureExt as _, future::BoxFuture};
use madsim::runtime::{Handle, NodeHandle as MachineHandle};
use quorate_client::simulated::lose_time;
use quorate_net::rt::{Duration, Notify};
use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Weak},
};

/// How long a program stands still at most while it waits to be replaced, in nanoseconds.
const STANDSTILL_MOST: u64 = 5 * SECOND;
/// How often it is checked whether it was replaced, in milliseconds.
const LOOK_MS: u64 = 10;
/// How long it hears nothing of the masters after that, in milliseconds. So it acts before it learns of its successor.
const DEAF_MS: u64 = 150;
/// The cuts that keep programs from hearing have numbers from here on.
const DEAF_CUTS: usize = 1 << 31;

/// What the clock of a program does while the program is paused.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Clock {
    Runs,
    /// Then the program trusts a lease that has ended, and only a fence can stop it.
    Stops,
}

/// The machines of all programs, by the place of their client.
pub(super) type Programs = BTreeMap<usize, Machine>;

pub(super) struct Machine {
    handle: MachineHandle,
    /// Asks the process to end. Only a running process owns it.
    leave: Weak<Notify>,
    /// The process that its next start runs.
    next: Option<BoxFuture<'static, ()>>,
    /// Since when it is paused, in true nanoseconds.
    paused: Option<u64>,
    /// Whether its clock has stood still during this process, whose lease then promises nothing.
    pub(super) has_lost_time: bool,
}

/// The name of a client's program in events, and of its machine.
pub(super) fn name(client: usize) -> String {
    format!("p{}", client + 1)
}

impl Simulation {
    /// Starts the program of a client, unless it runs. The program gets the signal that asks it to end.
    pub(super) fn start_program<F>(&self, client: usize, program: impl FnOnce(Arc<Notify>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let running = self.world().programs.get(&client).map(|it| it.leave.strong_count());
        match running {
            Some(0) => {}
            Some(_) => return,
            None => self.build_machine(client),
        }

        let leave = Arc::default();
        let mut world = self.world();
        world.event(&name(client), "start", String::new);

        let machine = world.programs.get_mut(&client).expect("it was built above");
        machine.leave = Arc::downgrade(&leave);
        machine.has_lost_time = false;
        machine.next = Some(program(leave).boxed());
        Handle::current().restart(machine.handle.id());
    }

    /// Lets the program that calls this stand still until another has taken over its work, for which it waits only so long.
    /// Nothing happens if the plan has no faults, if they are over, or if another program stands still in this way.
    pub(super) async fn stand_still(
        &self,
        client: usize,
        clock: Clock,
        is_replaced: impl Fn(&World) -> bool + Send + 'static,
    ) {
        let Some(reality) = self.world().begin_standstill(client) else { return };

        let simulation = self.clone();
        reality.spawn(async move {
            let deadline = simulation.now() + STANDSTILL_MOST;
            while simulation.now() < deadline && !is_replaced(&simulation.world()) {
                simulation.wait_ms(LOOK_MS).await;
            }
            simulation.world().resume(client, clock);

            simulation.wait_ms(DEAF_MS).await;
            let mut world = simulation.world();
            world.links.mend(DEAF_CUTS + client);
            world.apply_links();
        });
        // The pause takes effect at the next wait.
        self.wait_ms(1).await;
    }

    fn build_machine(&self, client: usize) {
        let simulation = self.clone();
        let start = move || {
            let simulation = simulation.clone();
            async move {
                let next = simulation.world().programs.get_mut(&client).and_then(|it| it.next.take());
                if let Some(process) = next {
                    process.await;
                }
                // madsim would end the machine's other tasks with this one, and hide what the program has left open.
                std::future::pending::<()>().await;
            }
        };
        let address = IpAddr::from([10, 0, 4, client as u8 + 1]);
        let handle = Handle::current().create_node().name(name(client)).ip(address).init(start).build();

        let mut world = self.world();
        world.links.add(Endpoint::Client(client as u8), handle.id());
        world.apply_links();
        world.programs.insert(
            client,
            Machine { handle, leave: Weak::new(), next: None, paused: None, has_lost_time: false },
        );
    }
}

impl World {
    /// Asks the program of a client to end.
    pub(super) fn stop_program(&self, client: usize) {
        if let Some(leave) = self.programs.get(&client).and_then(|it| it.leave.upgrade()) {
            leave.notify_one();
        }
    }

    pub(super) fn kill_program(&mut self, client: usize) {
        let Some(machine) = self.programs.get_mut(&client) else { return };
        machine.next = None;
        machine.paused = None;
        Handle::current().kill(machine.handle.id());

        self.event(&name(client), "kill", String::new);
    }

    /// Whether the process of a client's program has ended. Tasks that it has left behind still run, as in a program that goes on.
    pub(super) fn program_has_ended(&self, client: usize) -> bool {
        self.programs.get(&client).is_none_or(|it| it.leave.strong_count() == 0)
    }

    /// Pauses the program of a client. Returns false if there is none that runs.
    pub(super) fn pause_program(&mut self, client: usize) -> bool {
        let now = self.time();
        let runs = |it: &&mut Machine| it.paused.is_none() && it.leave.strong_count() > 0;
        let Some(machine) = self.programs.get_mut(&client).filter(runs) else { return false };

        machine.paused = Some(now);
        Handle::current().pause(machine.handle.id());
        true
    }

    /// Pauses a program, and cuts the links that lead to it. Returns the machine that can end that. `None`: it is not the time.
    fn begin_standstill(&mut self, client: usize) -> Option<MachineHandle> {
        let has_begun = self.programs.keys().any(|other| self.links.has_cut(DEAF_CUTS + other));
        if self.plan.faults.is_empty() || self.settling || has_begun || !self.pause_program(client) {
            return None;
        }

        let from_master = |place| (Endpoint::Master(place as u8), Endpoint::Client(client as u8));
        self.links.cut(DEAF_CUTS + client, (0..self.masters.len()).map(from_master).collect());
        self.apply_links();
        self.reality.clone()
    }

    /// Lets a paused program go on. Sometimes its clock has stood still too.
    pub(super) fn resume_program(&mut self, client: usize) {
        let luck = self.draw(Purpose::Fault, &[client as u64, self.time()]);
        self.resume(client, if chance(luck, 500_000) { Clock::Stops } else { Clock::Runs });
    }

    fn resume(&mut self, client: usize, clock: Clock) {
        let now = self.time();
        let Some(machine) = self.programs.get_mut(&client) else { return };
        let Some(since) = machine.paused.take() else { return };

        Handle::current().resume(machine.handle.id());
        if clock == Clock::Stops {
            machine.has_lost_time = true;
            lose_time(machine.handle.id(), Duration::from_nanos(now - since));
            self.count("the clock of a program stood still");
        }
    }

    /// The clients that have had a program.
    pub(super) fn clients_with_programs(&self) -> Vec<usize> {
        self.programs.keys().copied().collect()
    }
}
