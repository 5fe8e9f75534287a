//! An auditor. Readers rarely hit the moment in which a route or an assignment is wrong, so this process
//! polls the routes, and checks both old and new routes against the row logs. It also provokes such moments.

use super::{
    keeper::{load, release, remove},
    process::{Context, Next, Reply},
    reader::Servers,
    world::{CHANNELS, COLLECTION},
};
use crate::oracle::Invariant;
use quorate_core::routes::Routes;
use quorate_proto::v2;
use std::collections::{BTreeSet, VecDeque};

/// Those of about two seconds.
const KEPT_ROUTES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Auditor {
    /// Complete ones, the oldest first.
    routes: VecDeque<Routes>,
    /// When it loads the collection that it has released, in nanoseconds.
    loads_at: Option<u64>,
    rests_until: u64,
}

impl Auditor {
    pub(super) fn next(&mut self, context: &mut Context<'_>, servers: &Servers<'_>) -> Next {
        if context.now() < self.rests_until {
            return Next::Wait(self.rests_until);
        }
        self.rests_until = context.later(10, 50);
        for channel in 0..CHANNELS as usize {
            self.check_owner(context, servers, channel);
        }

        if self.loads_at.take_if(|due| *due <= context.now()).is_some() {
            return load(context, context.world.temper.replicas);
        }
        if self.loads_at.is_none() && context.one_in(120) {
            self.loads_at = Some(context.later(0, 400));
            return release(context.world);
        }
        if let Some(participant) = context.world.exposed.take().filter(|_| context.one_in(3)) {
            return remove(context.world, participant);
        }
        Next::v2(Routes::new(COLLECTION.to_owned()).request())
    }

    /// Complete routes name the segment of every acknowledged row, even if nobody serves that yet.
    pub(super) fn answered(&mut self, context: &mut Context<'_>, reply: &Reply) {
        let Some(reply) = reply.to::<v2::GetRoutesRequest>().filter(|it| it.complete) else { return };
        let mut routes = Routes::new(COLLECTION.to_owned());
        routes.apply(reply);

        let world = &*context.world;
        let routed = BTreeSet::from_iter(routes.segments().map(|route| route.segment));
        for (channel, route) in routes.channels().iter().enumerate() {
            let mut kept =
                world.acknowledged_in(channel).filter(|batch| !world.ended.contains(&batch.segment));
            let wrong = kept
                .find(|batch| routed.contains(&batch.segment) == routes.is_at_writer(route, batch.segment));
            context.ledger.check(Invariant::ReadWhole, wrong.is_none(), || {
                format!("{wrong:?} is not exactly once in the routes of version {}", routes.version())
            });
        }

        self.routes.push_back(routes);
        if self.routes.len() > KEPT_ROUTES {
            self.routes.pop_front();
        }
    }

    /// An owner has all rows for which the oldest routes that it accepts send a reader to it.
    fn check_owner(&self, context: &mut Context<'_>, servers: &Servers<'_>, channel: usize) {
        let oldest = self.routes.iter().find_map(|routes| {
            let route = &routes.channels()[channel];
            let owned = servers.writers.iter().find_map(|writer| writer.owned(route.status.as_ref()?))?;
            (routes.version() >= owned.forgot_at).then_some((routes, route, owned))
        });
        let Some((routes, route, owned)) = oldest else { return };

        let last_read = context.world.logs[channel][..owned.position].last().map(|batch| batch.number);
        let held = BTreeSet::from_iter(owned.segments.values().flatten().map(|batch| batch.number));
        let missing = context.world.acknowledged_in(channel).find(|batch| {
            Some(batch.number) <= last_read
                && routes.is_at_writer(route, batch.segment)
                && !held.contains(&batch.number)
        });
        context.ledger.check(Invariant::ReadWhole, missing.is_none(), || {
            format!(
                "the owner of channel {channel} accepts routes of version {}, and lacks {missing:?}",
                routes.version()
            )
        });
    }
}
