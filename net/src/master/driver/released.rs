//! The method of [`NodeHandle`] that takes the closed enum of fault points.

use super::handle::NodeHandle;
use quorate_core::point::Failpoint;

impl NodeHandle {
    /// Like [`set_fault_point`](Self::set_fault_point), for a [`Failpoint`].
    pub async fn fault_point(&self, point: Failpoint, one_in: u32) -> bool {
        self.set_fault_point(point.into(), one_in).await
    }
}
