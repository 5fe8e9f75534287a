//! Frees the memory of a finished run. In madsim, timers and channels keep the futures that wait for them, and these
//! keep each other and the world, so each run would leak its memory.

use super::{Simulation, World};
use madsim::{runtime::Runtime, task::AbortHandle, time::sleep};
use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex},
    time::Duration,
};

/// Longer than it takes to drop all futures of a run, in simulated time.
const DROPPING: Duration = Duration::from_millis(10);

/// Drops all futures of a finished run, and the content of its world. `calm`: whether the runtime can still drop its
/// futures; after a panic or a storm it cannot, and some memory leaks. Returns whether the world has no other owner.
pub(super) fn free(runtime: Runtime, shared: &Arc<Mutex<World>>, calm: bool) -> bool {
    let (nodes, tasks) = {
        let mut world = Simulation::after(shared);
        world.close();
        world.clients.clear();
        (world.node_names(), core::mem::take(&mut world.tasks))
    };
    // A panic during this does not belong to the run. It only leaks memory.
    let _ = catch_unwind(AssertUnwindSafe(move || {
        if calm {
            runtime.block_on(drop_all(nodes, tasks));
        }
        drop(runtime);
    }));
    let machines = {
        let mut world = Simulation::after(shared);
        world.reality = None;
        let masters = core::mem::take(&mut world.masters);
        let executors = core::mem::take(&mut world.executors);
        (masters, executors, core::mem::take(&mut world.processes), core::mem::take(&mut world.programs))
    };
    // They may access the world while they are dropped.
    drop(machines);
    Arc::strong_count(shared) == 1
}

async fn drop_all(nodes: Vec<String>, tasks: Vec<AbortHandle>) {
    let handle = madsim::runtime::Handle::current();
    tasks.iter().for_each(AbortHandle::abort);
    nodes.iter().for_each(|name| handle.kill(name));
    sleep(DROPPING).await;
}

impl World {
    /// The names of all machines in the simulated network.
    fn node_names(&self) -> Vec<String> {
        let many = |letter: char, count: usize| (1..=count).map(move |place| format!("{letter}{place}"));
        let people = self.plan.clients.len() + 1;
        let machines = many('m', self.masters.len()).chain(many('e', self.executors.len()));
        let programs = self.programs.keys().copied().map(super::programs::name);
        machines.chain(many('c', people)).chain(programs).chain(["reality".to_owned()]).collect()
    }
}
