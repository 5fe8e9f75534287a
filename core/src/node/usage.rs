//! Adds to an answer what executors have measured, beside what their tasks have asked for.

use super::Node;
use crate::types::{ExecutorId, LeaseId};
use quorate_proto::{
    v1::{self as pb, client_reply::Body},
    v2,
};

impl Node {
    pub(super) fn measured_in(&self, reply: &pb::ClientReply) -> Option<v2::Measurement> {
        let mut answer = v2::Measurement::default();

        if let Some(Body::GetExecutor(status)) = &reply.body {
            let executor = status.executor.as_ref()?.id;
            answer.used = self.measurement(executor)?.used;
            answer.tasks.extend(status.attempts.iter().filter_map(|attempt| self.usage(executor, attempt)));

            let sum = answer.asked.get_or_insert_default();
            for asked in status.attempts.iter().filter_map(|attempt| self.state.asked_by(attempt)) {
                sum.cpu = sum.cpu.saturating_add(asked.cpu);
                sum.memory_bytes = sum.memory_bytes.saturating_add(asked.memory_bytes);
            }
            return Some(answer);
        }

        let Some(Body::Job(status)) = &reply.body else { return None };
        for pb::Task { job, number, epoch, executor, .. } in
            status.tasks.iter().filter(|task| task.executor != 0)
        {
            answer.tasks.extend(
                self.usage(*executor, &pb::AttemptKey { job: job.clone(), number: *number, epoch: *epoch }),
            );
        }
        (!answer.tasks.is_empty()).then_some(answer)
    }

    /// The last measurement of an executor that is heard.
    fn measurement(&self, executor: u64) -> Option<&v2::Measurement> {
        let id = ExecutorId(executor);
        let executor = self.state.executor(id).filter(|_| !self.state.is_cut_off(id))?;
        self.lead.as_ref()?.measurements.get(&LeaseId(executor.lease))
    }

    fn usage(&self, executor: u64, attempt: &pb::AttemptKey) -> Option<v2::TaskUsage> {
        let mut usage =
            self.measurement(executor)?.tasks.iter().find(|it| it.attempt.as_ref() == Some(attempt))?.clone();
        usage.asked = self.state.asked_by(attempt);
        Some(usage)
    }
}
