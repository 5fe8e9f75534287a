//! How a guard follows the orders on its stdin.

use super::{Adoption, Guard, Survive, set_timer, survival::Survival, warning::warn};
use crate::executor::agent::machine::Order;
use quorate_core::types::Time;
use rustix::{
    io::Errno,
    process::{Signal, kill_process_group},
};
use std::io;

const READ_BYTES: usize = 16 * 1024;

impl Guard {
    /// Reads and follows orders. Returns false when everything is to be killed.
    pub(super) fn obey(&mut self) -> bool {
        let mut buffer = [0; READ_BYTES];
        match rustix::io::read(io::stdin(), &mut buffer) {
            Ok(length @ 1..) => self.partial.extend_from_slice(&buffer[..length]),
            Err(Errno::INTR | Errno::AGAIN) => return true,
            Ok(0) | Err(_) => {
                self.partial.clear();
                return self.survival.as_mut().is_some_and(Survival::lose_executor);
            }
        }

        while let Some(&order) = self.partial.first_chunk() {
            let length = Order::BYTES.saturating_add(Survive::payload_bytes(order).unwrap_or(0));
            if self.partial.len() < length {
                break;
            }

            let payload = Vec::from_iter(self.partial.drain(..length).skip(Order::BYTES));
            if !self.follow(order, &payload) {
                self.cancel_survival();
                return false;
            }
        }
        true
    }

    /// Returns false when everything is to be killed.
    fn follow(&mut self, order: [u8; Order::BYTES], payload: &[u8]) -> bool {
        if Survive::payload_bytes(order).is_some() {
            return Survive::decode(payload).map(|survive| self.set_survival(survive)).is_some();
        }
        if let (Some(container), Some(Adoption(first))) = (&self.container, Adoption::decode(order)) {
            container.adopt(first);
            return true;
        }

        match Order::decode(order) {
            Some(Order::Deadline(deadline)) => self.set_deadline(deadline),
            Some(Order::Terminate) => {
                self.cancel_survival();
                self.terminate();
                true
            }
            Some(Order::Kill) | None => false,
        }
    }

    /// Returns whether the timer is set.
    pub(super) fn set_deadline(&mut self, deadline: Time) -> bool {
        self.deadline = deadline;
        set_timer(&self.timer, deadline).is_ok()
    }

    pub(super) fn terminate(&mut self) {
        self.is_asked = true;
        // From now on the deadline says how long all processes have.
        self.outlived = None;

        // While the first process is not reaped, its process group id cannot have been reused.
        if self.status.is_none() {
            let _ = kill_process_group(self.first, Signal::TERM);
            if self.mode.is_transparent() {
                // A read from the terminal may have stopped it.
                let _ = kill_process_group(self.first, Signal::CONT);
            }
            self.terminated.push(self.first);
        }
    }

    fn set_survival(&mut self, survive: Survive) {
        let Survive::Begin(terms, deposit) = survive else { return self.cancel_survival() };
        let output = self.output.take().ok_or_else(|| io::Error::other("its output cannot be opened"));

        match output.and_then(|output| Survival::begin(terms, deposit, output)) {
            Ok(survival) => self.survival = Some(survival),
            Err(error) => warn(&format!("this task will not survive a restart of its executor: {error}")),
        }
        self.report_start();
    }

    fn cancel_survival(&mut self) {
        self.survival.as_mut().map(Survival::stop);
    }
}
