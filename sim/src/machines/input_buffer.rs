//! Buffers inputs for a paused process. A machine's public `held` list can store only the released input
//! type, so this buffer stores the other inputs, and merges both lists in arrival order.

/// Added inputs, each with the number of released ones before it.
pub(crate) struct InputBuffer<Open>(Vec<(usize, Open)>);

impl<Open> InputBuffer<Open> {
    pub(crate) const fn new() -> Self {
        Self(Vec::new())
    }

    pub(crate) const fn count(&self) -> usize {
        self.0.len()
    }

    /// Holds an input that comes behind these released ones.
    pub(crate) fn push<Released>(&mut self, before: &[Released], input: Open) {
        self.0.push((before.len(), input));
    }

    /// Takes the inputs of both lists, in the order in which they came.
    pub(crate) fn take_with<Released: Into<Open>>(&mut self, released: &mut Vec<Released>) -> Vec<Open> {
        let mut added = core::mem::take(&mut self.0).into_iter().peekable();
        let mut all = Vec::new();

        for (place, input) in released.drain(..).enumerate() {
            while let Some((_, earlier)) = added.next_if(|(before, _)| *before <= place) {
                all.push(earlier);
            }
            all.push(input.into());
        }
        all.extend(added.map(|(_, input)| input));
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inputs_come_out_as_they_went_in() {
        let mut released = Vec::<u8>::new();
        let mut added = InputBuffer::<u32>::new();
        for input in 0..8 {
            if [0, 3, 4, 7].contains(&input) {
                added.push(&released, input.into());
            } else {
                released.push(input);
            }
        }

        assert_eq!(added.take_with(&mut released), Vec::from_iter(0..8));
        assert_eq!((added.count(), released.len()), (0, 0));
    }
}
