//! The closed enum of fault points, and the methods that take it.

pub use super::frozen::Failpoint;

#[cfg(feature = "fault-points")]
use super::FaultPoint;
use super::Points;

#[cfg(feature = "fault-points")]
impl Failpoint {
    /// The point with this key.
    #[must_use]
    pub fn named(key: &str) -> Option<Self> {
        FaultPoint::named(key)?.try_into().ok()
    }

    /// Like [`FaultPoint::is_permitted`].
    #[must_use]
    pub const fn is_permitted(self) -> bool {
        !matches!(self, Self::HashWrong)
    }
}

// The released rows are the first in the table, so a point has the same index in both enums.
#[cfg(feature = "fault-points")]
impl From<Failpoint> for FaultPoint {
    fn from(point: Failpoint) -> Self {
        Self::ALL[point as usize]
    }
}

#[cfg(feature = "fault-points")]
impl TryFrom<FaultPoint> for Failpoint {
    type Error = FaultPoint;

    fn try_from(point: FaultPoint) -> Result<Self, FaultPoint> {
        Self::ALL.get(point as usize).copied().ok_or(point)
    }
}

#[cfg(feature = "fault-points")]
impl Points {
    /// Like [`set_rate`](Self::set_rate), for a [`Failpoint`].
    #[doc(hidden)]
    pub const fn switch(&mut self, point: Failpoint, one_in: u32) {
        self.one_in[point as usize] = one_in;
    }

    /// Like [`should_fire`](Self::should_fire), for a [`Failpoint`].
    #[doc(hidden)]
    #[inline]
    pub fn fires(&mut self, point: Failpoint) -> bool {
        self.should_fire(point.into())
    }
}

#[cfg(not(feature = "fault-points"))]
#[allow(
    clippy::unused_self,
    clippy::needless_pass_by_ref_mut,
    reason = "the same with and without the feature"
)]
impl Points {
    #[inline(always)]
    #[doc(hidden)]
    pub const fn fires(&mut self, _: Failpoint) -> bool {
        false
    }
}

#[cfg(all(test, feature = "fault-points"))]
mod tests {
    use super::*;

    #[test]
    fn a_released_point_is_the_fault_point_with_its_key() {
        for &released in Failpoint::ALL {
            let point = FaultPoint::from(released);
            assert_eq!((point.key(), point.is_permitted()), (released.key(), released.is_permitted()));
            assert_eq!(Failpoint::named(point.key()), Some(released));

            let mut points = Points::new(7);
            points.switch(released, 1);
            assert!(points.should_fire(point) && points.fires(released));
        }
    }
}
